"""The replica placement of a hand-over."""

from collections import Counter

from klamm.handover.placement import place

NEW = dict.fromkeys([4, 5, 6])


def test_each_topic_spreads_its_replicas_and_leaders():
    assigned = {(topic, index): [1, 2] for topic in "abc" for index in range(6)}
    targets = place(assigned, NEW, None)
    for topic in "abc":
        rows = [targets[topic, index] for index in range(6)]
        assert all(len(set(row)) == 2 for row in rows)
        assert Counter(node for row in rows for node in row) == {4: 4, 5: 4, 6: 4}
        assert Counter(row[0] for row in rows) == {4: 2, 5: 2, 6: 2}


def test_topics_with_one_partition_do_not_pile_up_also_in_a_later_run():
    assigned = {("moved", 0): [4], ("too", 0): [5], **{(topic, 0): [1] for topic in "abcd"}}
    targets = place(assigned, NEW, None)
    assert Counter(row[0] for row in targets.values()) == {4: 1, 5: 1, 6: 2}


def test_racks_come_first():
    targets = place({("t", index): [1, 2] for index in range(8)}, {4: "a", 5: "a", 6: "a", 7: "b"}, None)
    assert all(7 in row for row in targets.values()) and len(targets) == 8


def test_a_replica_on_a_new_broker_stays():
    assert place({("t", 0): [1, 6]}, NEW, None)["t", 0] in ([4, 6], [6, 4])
    assert place({("t", 0): [1, 6]}, NEW, 1) == {("t", 0): [6]}
    assert sorted(place({("t", 0): [1]}, NEW, 3)["t", 0]) == [4, 5, 6]
