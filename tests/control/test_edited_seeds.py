"""Tests what a seed changes in a data directory that was seeded before, and which findings stop a startup."""

import json
from types import SimpleNamespace
from urllib.request import urlopen

import pytest

from compat.harness.waiting import wait_until
from klamm.client import configs, topics
from klamm.client.cluster import describe_cluster
from klamm.client.producing import NewRecord
from klamm.control.errors import ControlError
from klamm.control.seed import NewGroup, NewTopic, Seed
from klamm.control.topic_data import seed_startup, seeding
from klamm.control.topic_data.seed_notes import NOTES_FILE, SeedNotes
from klamm.findings import Kind
from klamm.launch.initial_topics import initial_seed
from klamm.launch.spec import ClusterSpec
from klamm.testing import Cluster, ClusterError
from tests.control.test_group_types import run

COMPACT = {"cleanup.policy": "compact"}
PAYMENT = {"type": "record", "name": "Payment", "fields": [{"name": "cents", "type": "long"}]}
SCHEMAS = [{"subject": "t-value", "schema": PAYMENT}]


def seed(*values, **fields):
    return {"topics": [{"name": "t", "records": [{"key": "k", "value": each} for each in values], **fields}]}


def values(cluster, topic="t"):
    return [record.value.decode() for record in cluster.records(topic)]


def shape(cluster):
    (topic,) = run(cluster, topics.list_topics(["t"]))
    run(cluster, topics.add_config([topic]))
    return len(topic.partitions), topic.config


def refused(kind, **options):
    with pytest.raises(ClusterError, match=f"--allow {kind}"), Cluster(**options):
        pass


@pytest.fixture
def start(tmp_path):
    return lambda declared=None, **options: Cluster(data_dir=tmp_path, seed=declared, **options)


def test_declarations_merge_field_by_field():
    groups = [{"name": "g", "config": {"share.auto.offset.reset": "earliest"}}]
    spec = ClusterSpec(seed=seed("a", partitions=2, config=COMPACT) | {"groups": groups}, topics=["t:6"], groups=["g"])
    merged = initial_seed(spec, {"KAFKA_CREATE_TOPICS": "t:1:3"})
    assert merged.topics == [NewTopic("t", 6, 3, COMPACT)]
    assert merged.groups == [NewGroup("g", "share", groups[0]["config"])]


def test_an_unchanged_declaration_changes_nothing(start, caplog):
    declared = seed("a", "b", partitions=1, config={"retention.ms": 10**9})
    with start(declared) as cluster:
        cluster.produce("t", "own")
        cluster.delete_records("t", before=1)
        cluster.add_partitions("t", 2)
        run(cluster, configs.alter_configs(configs.TOPIC, "t", [("retention.ms", "-1")]))
    for options in {"declared": declared, "registry": True}, {"topics": ["t"]}, {"declared": declared}:
        with start(**options) as cluster:
            assert (values(cluster), shape(cluster)) == (["b", "own"], (2, {"retention.ms": "-1"}))
    assert "topic t" not in caplog.text


def test_settings_and_partitions_change_in_place(start):
    with start(seed({"n": 1}, config={"segment.ms": 10**9})) as cluster:
        cluster.produce("t", "own")
        cluster.seek("g", "t", to=1)
    with start(seed({"n": 1}, partitions=3, config=COMPACT), registry=True) as cluster:
        assert (values(cluster), shape(cluster)) == (['{"n":1}', "own"], (3, COMPACT))
        assert cluster.offsets("g")["partitions"][0]["offset"] == 1


@pytest.mark.parametrize(("brokers", "resets"), [(1, False), (1, True), (3, False)])
def test_changed_records_are_seeded_again(start, brokers, resets):
    with start(seed("a", "b"), brokers=brokers) as cluster:
        if resets:
            cluster.reset()
        cluster.seek("g", "t", to=1)
        cluster.produce("other", "own")
    with start(seed("c", "d"), brokers=brokers) as cluster:
        assert (values(cluster), values(cluster, "other")) == (["c", "d"], ["own"])
        assert cluster.offsets("g", "t")["partitions"][0]["offset"] is None


@pytest.mark.parametrize("edited", [seed("b", partitions=2), seed(partitions=2), seed("a", partitions=1)])
def test_other_records_stop_a_new_seeding(start, tmp_path, edited):
    with start(seed("a", partitions=2)) as cluster:
        cluster.produce("t", "own", key="k")
    refused(Kind.RESEEDING, data_dir=tmp_path, seed=edited, topics=["new"])
    with start() as cluster:
        assert (cluster.topics(), values(cluster)) == (["t"], ["a", "own"])
    with start(edited, allow=["reseeding"]) as cluster:
        assert values(cluster) == [each["value"] for each in edited["topics"][0]["records"]]


@pytest.mark.parametrize(
    "edited",
    [
        seed("b", config={"x": 1}),
        seed(records=[{"value": "b", "partition": 5}]),
        seed(records=[{"value": "b"}], config=COMPACT),
        seed("b" * 2000, config={"max.message.bytes": 1000}),
        seed("b" * 1_100_000),
        seed(records=[{"value": "b", "timestamp": 10**13}], config={"message.timestamp.after.max.ms": 1000}),
        seed("b") | {"groups": [{"name": "g", "config": {"share.auto.offset.reset": "x"}}]},
        {"topics": [*seed("b")["topics"], {"name": "new", "config": {"x": 1}}]},
    ],
)
def test_an_invalid_edit_deletes_nothing(start, edited):
    with start(seed("a")):
        pass
    with pytest.raises(ClusterError), start(edited):
        pass
    with start() as cluster:
        assert values(cluster) == ["a"]


@pytest.mark.parametrize("own", [[], ["own"]])
def test_a_directory_without_notes_keeps_its_data(start, tmp_path, own):
    with start(seed("a")) as cluster:
        cluster.produce("t", values=own)
    next(tmp_path.rglob(NOTES_FILE)).unlink()
    with start(seed("a", config=COMPACT)) as cluster:
        assert (values(cluster), shape(cluster)) == (["a", *own], (1, {}))
    if own:
        refused(Kind.RESEEDING, data_dir=tmp_path, seed=seed("b"))
    else:
        with start(seed("b")) as cluster:
            assert values(cluster) == ["b"]


@pytest.mark.parametrize("written", [None, 0, 1, 2])
def test_an_interrupted_seeding_is_finished(start, monkeypatch, written):
    real_produce = seeding._produce

    def produce(context, name, records, *options):
        yield from real_produce(context, name, records[:written], *options)
        raise ControlError(400, "killed")

    async def save(*_):
        raise ControlError(400, "killed")

    with start(seed("old")):
        pass
    with monkeypatch.context() as patch:
        patch.setattr(*((SeedNotes, "save", save) if written is None else (seeding, "_produce", produce)))
        with pytest.raises(ClusterError, match="killed"), start(seed("a", "b")):
            pass
    with start(seed("a", "b")) as cluster:
        assert values(cluster) == ["a", "b"]


def test_a_seed_can_be_corrected_after_a_refused_record(start):
    config = {"max.message.bytes": 1000}
    with pytest.raises(ClusterError, match="record 2"), start(seed("a", "x" * 2000, config=config)):
        pass
    with start(seed("b", config=config)) as cluster:
        assert values(cluster) == ["b"]


def test_old_records_stay_or_stop_the_startup():
    old = [{"value": "a", "timestamp": 1000}]
    with Cluster(seed=seed(records=old)) as cluster:
        for _ in range(2):
            cluster.advance("1h")
            assert values(cluster) == ["a"]
            cluster.reset()
    declared = seed(records=old, config={"retention.ms": 60_000})
    refused(Kind.RETENTION, seed=declared)
    with Cluster(seed=declared | {"allow": ["retention"]}) as cluster:
        cluster.reset()


def test_old_records_stay_if_the_declared_retention_is_removed(start):
    old = [{"value": "a", "timestamp": 1000}]
    with start(seed(records=old, config={"retention.ms": 10**15})):
        pass
    with start(seed(records=old)) as cluster:
        assert shape(cluster) == (1, {"retention.ms": "-1"})


def test_the_findings_of_a_dump_stop_the_startup(tmp_path):
    with Cluster(registry=True, seed={"schemas": SCHEMAS}, topics=["t:3"]) as source:
        source.produce("t", records=[{"key": f"key-{n}", "value": {"cents": n}} for n in range(40)])
        rows = [
            {"topic": "t", "partition": each.partition, "key": each.key.decode(), "value": each.value.decode()}
            for each in source.records("t")
        ]
    path = tmp_path / "dump"
    path.write_text("\n".join(map(json.dumps, rows)))
    for kind, options in (Kind.FOREIGN_SCHEMA, {"registry": True}), (Kind.KEY_PLACEMENT, {"topics": ["t:8"]}):
        refused(kind, seed=path, **options)
        with Cluster(seed=path, allow=[str(kind)], **options) as cluster:
            assert len(cluster.records("t")) == 40


def test_objects_are_encoded_with_the_subject_of_their_topic():
    encoded, plain = b"\0\0\0\0\1\2", b'{"cents":1}'
    declared = seed({"cents": 1}, plain.decode(), {"base64": "/w=="}) | {"schemas": SCHEMAS}
    with Cluster(registry=True, seed=declared) as cluster:
        cluster.produce("t", values=[{"cents": 1}, plain, 7], key={"id": 1})
        cluster.produce("t", {"cents": 1}, value_schema="none")
        cluster.produce("t2", {"cents": 1})
        with pytest.raises(ControlError, match=r"record 2 .*t-value"):
            cluster.produce("t", values=[{"cents": 1}, {"euros": 1}])
        assert [each.value for each in cluster.records("t")] == [encoded, plain, b"\xff", encoded, plain, b"7", plain]
        assert (cluster.records("t")[3].key, cluster.records("t2")[0].value) == (b'{"id":1}', plain)
    with pytest.raises(ClusterError, match="t-value"), Cluster(registry=True, seed=seed([1]) | {"schemas": SCHEMAS}):
        pass


def before(monkeypatch, step, interfere):
    """Run `interfere(call)` once before a startup step, as another broker or a client would."""
    real = getattr(seed_startup, step)

    async def delayed(call, *arguments):
        monkeypatch.setattr(seed_startup, step, real)
        await interfere(call)
        return await real(call, *arguments)

    monkeypatch.setattr(seed_startup, step, delayed)


async def write(call, *texts):
    await call.run_on_any_broker(seeding._produce, "t", [NewRecord(0, b"k", each.encode()) for each in texts], False)


@pytest.mark.parametrize("allow", [[], ["reseeding"]])
def test_a_topic_that_another_broker_has_replaced_stays(start, monkeypatch, allow):
    async def replace(call):
        await call.run_on_any_broker(lambda context: context.run(topics.delete_topics(["t"])))
        await call.wait_for_metadata()
        await seeding.create_seed(Seed([NewTopic("t", 1, 1, {})]), call)
        await write(call, "b", "own")

    with start(seed("a")):
        pass
    before(monkeypatch, "_delete_replaced", replace)
    with start(seed("b"), allow=allow) as cluster:
        assert values(cluster) == ["b", "own"]


def test_a_record_that_arrives_after_the_decision_stays(start, tmp_path, monkeypatch):
    with start(seed("a")):
        pass
    before(monkeypatch, "_delete_replaced", lambda call: write(call, "own"))
    refused(Kind.RESEEDING, data_dir=tmp_path, seed=seed("b"))
    with start() as cluster:
        assert values(cluster) == ["a", "own"]


def test_a_record_at_a_lost_offset_is_not_the_seeds(start, tmp_path):
    with start(seed("a")):
        pass
    next(tmp_path.rglob("t-0/*.log")).write_bytes(b"")
    with start() as cluster:
        cluster.produce("t", "own")
        assert [each.offset for each in cluster.records("t")] == [0]
    refused(Kind.RESEEDING, data_dir=tmp_path, seed=seed("b"))


def test_records_that_another_broker_has_written_are_noted(start, monkeypatch):
    before(monkeypatch, "_change_groups", lambda call: write(call, "a"))
    for value in "ab":
        with start(seed(value)) as cluster:
            assert values(cluster) == [value]


def test_edited_settings_do_not_let_old_records_expire(start, tmp_path):
    old = [{"key": "k", "value": "a", "timestamp": 1000}]
    with start(seed(records=old, config=COMPACT)):
        pass
    refused(Kind.RETENTION, data_dir=tmp_path, seed=seed(records=old, config={"retention.ms": 60_000}))
    with start(seed(records=old)) as cluster:
        assert shape(cluster) == (1, {"retention.ms": "-1"})


@pytest.mark.parametrize("damage", [{"ends": None}, {"hashes": [1]}, {"config": None}])
def test_damaged_notes_count_as_missing(start, tmp_path, damage):
    with start(seed("a")):
        pass
    next(tmp_path.rglob(NOTES_FILE)).write_text(json.dumps({"serial": 9, "topics": {"t": damage}, "groups": {}}))
    with start(seed("b")) as cluster:
        assert values(cluster) == ["a"]


def test_fewer_partitions_keep_the_declared_settings(start):
    with start(seed(partitions=3, config=COMPACT)):
        pass
    with start(topics=["t:2"]) as cluster:
        assert shape(cluster) == (2, COMPACT)


def test_fewer_partitions_need_a_seed_that_writes_the_records_again(start, tmp_path):
    with start(seed("a", partitions=3)):
        pass
    refused(Kind.RESEEDING, data_dir=tmp_path, topics=["t:2"])
    with start(seed("a", partitions=2)) as cluster:
        assert (values(cluster), shape(cluster)) == (["a"], (2, {}))


def test_a_seed_can_gain_the_records_of_its_topic_and_lose_them(start):
    with start(seed("a")) as cluster:
        cluster.produce("t", "own", key="k")
        cluster.seek("g", "t", to=1)
    with start(seed("a", "own")) as cluster:
        assert (values(cluster), cluster.offsets("g")["partitions"][0]["offset"]) == (["a", "own"], 1)
    with start(seed("a")) as cluster:
        assert values(cluster) == ["a"]


def test_a_refused_startup_leaves_no_schema(start):
    wrong = [{"subject": "t-value", "schema": PAYMENT | {"fields": [{"name": "cent", "type": "long"}]}}]
    kept = [{"subject": "kept", "schema": '"long"'}]
    with start({"schemas": kept}, registry=True):
        pass
    refused_seed = seed({"cents": 1}) | {"schemas": kept + wrong}
    with pytest.raises(ClusterError, match="record 1"), start(refused_seed, registry=True):
        pass
    with start(seed({"cents": 1}) | {"schemas": SCHEMAS}, registry=True) as cluster:
        with urlopen(f"{cluster.registry_url}/schemas?deleted=true") as response:
            stored = [(each["subject"], each["version"]) for each in json.load(response)]
        assert stored == [("kept", 1), ("t-value", 1)]


@pytest.mark.parametrize("count", [3, 4000])
def test_brokers_that_seed_at_the_same_time_write_each_record_once(start, monkeypatch, count):
    texts = [str(number) for number in range(count)]
    note_records = SeedNotes.note_records

    async def after_a_rival(notes, call, *arguments):  # the topic has just been found empty
        monkeypatch.setattr(SeedNotes, "note_records", note_records)
        records = [NewRecord(None, b"k", each.encode()) for each in texts]
        await call.run_on_any_broker(seeding._produce, "t", records, False, True)
        await note_records(notes, call, *arguments)

    monkeypatch.setattr(SeedNotes, "note_records", after_a_rival)
    for _ in range(2):
        with start(seed(*texts)) as cluster:
            assert values(cluster) == texts


def test_a_seeding_whose_broker_has_died_is_finished_at_the_next_startup(start, monkeypatch):
    write_records = seeding.write_records

    async def after_half_of_them(call, *arguments, **options):
        await write(call, "a")
        return await write_records(call, *arguments, **options)

    with monkeypatch.context() as patch:
        patch.setattr(seed_startup, "_RIVAL_S", 0.01)
        patch.setattr(seeding, "write_records", after_half_of_them)
        with start(seed("a", "b")) as cluster:
            assert values(cluster) == ["a"]
    with start(seed("a", "b")) as cluster:
        assert values(cluster) == ["a", "b"]


def test_an_edited_replication_factor_is_applied(start):
    for factor in 1, 3, 2:
        with start(seed("a", partitions=3, replication_factor=factor), brokers=3) as cluster:

            def counts():
                (topic,) = run(cluster, topics.list_topics(["t"]))
                return {(len(each.replicas), len(each.isr)) for each in topic.partitions}

            wait_until(lambda: counts() == {(factor, factor)})  # noqa: B023
            assert values(cluster) == ["a"]
    with pytest.raises(ClusterError, match="replication factor"), start(seed("a", replication_factor=4), brokers=3):
        pass


def test_a_broker_that_is_down_gets_its_replica_too():
    with Cluster(brokers=3, controllers=1) as cluster:
        cluster.create_topic("t", 1, replication_factor=1)
        (topic,) = run(cluster, topics.list_topics(["t"]))
        cluster.nodes[max({2, 3} - {*topic.partitions[0].replicas})].stop()
        wait_until(lambda: any(node.is_fenced for node in run(cluster, describe_cluster()).nodes))
        cluster.create_topic("u", 1, replication_factor=3)  # so the seed passes its validation
        run(cluster, seed_startup._reassign(SimpleNamespace(run=iter), "t", 3))
        wait_until(lambda: len(run(cluster, topics.list_topics(["t"]))[0].partitions[0].replicas) == 3)


def test_a_new_subject_encodes_the_objects(start):
    with start(seed({"cents": 1}), registry=True):
        pass
    with start(seed({"cents": 1}) | {"schemas": SCHEMAS}, registry=True) as cluster:
        assert values(cluster) == ["\0\0\0\0\1\2"]


def test_plain_objects_without_notes_are_recognized(start, tmp_path):
    with start(seed('{"cents":1}') | {"schemas": SCHEMAS}, registry=True):
        pass
    next(tmp_path.rglob(NOTES_FILE)).unlink()
    for cents, stored in (1, '{"cents":1}'), (1, '{"cents":1}'), (2, "\0\0\0\0\1\4"):
        with start(seed({"cents": cents}) | {"schemas": SCHEMAS}, registry=True) as cluster:
            assert values(cluster) == [stored]


def test_a_topic_id_that_the_controller_lacks_causes_a_new_decision(start, monkeypatch):
    with start(seed("a")):
        pass
    real, stale = seed_startup.uuid_bytes, [b"x" * 16]
    monkeypatch.setattr(seed_startup, "uuid_bytes", lambda text: stale.pop() if stale else real(text))
    with start(seed("b")) as cluster:
        assert (values(cluster), stale) == (["b"], [])
