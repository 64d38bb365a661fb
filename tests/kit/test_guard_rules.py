"""Which requests the guard lets through to a server that the kit did not start."""

import pytest

from compat.harness.fitting import fit
from compat.kit.guard.rules import READS, Guard, Refused, new_prefix
from klamm.kproto.apis import APIS
from klamm.kproto.catalog import message_class

PREFIX = "kit-0123456789ab-"
OWN_ID, OTHER_ID = b"\1" * 16, b"\2" * 16
OTHERS = ("orders", "kit-foo", "kit-0123456789ac-x", "", f"x{PREFIX}", f"{PREFIX}/../orders", "__consumer_offsets")


def message(name, version, **values):
    return fit(message_class(name), version, **values)


@pytest.fixture
def guard():
    guard = Guard(PREFIX)
    topics = [{"name": f"{PREFIX}t", "topic_id": OWN_ID}, {"name": "orders", "topic_id": OTHER_ID}]
    guard.learn(message("MetadataRequest", 12), message("MetadataResponse", 12, topics=topics))
    return guard


def allows(guard, api, version, **values):
    try:
        guard.check(message(f"{api}Request", version, **values), version)
    except Refused:
        return False
    return True


OWN = f"{PREFIX}x"


def topology(**fields):
    return {"group_id": OWN, "topology": {"subtopologies": [fields]}}


def config(kind, name, key="a", value="1"):
    return {"resources": [{"resource_type": kind, "resource_name": name, "configs": [{"name": key, "value": value}]}]}


NAMED = [
    ("Metadata", 3, lambda n: {"topics": [{"name": OWN}, {"name": n}]}),
    ("Metadata", 12, lambda n: {"topics": [{"name": n}], "allow_auto_topic_creation": True}),
    ("Produce", 9, lambda n: {"topic_data": [{"name": OWN}, {"name": n}]}),
    ("Produce", 9, lambda n: {"transactional_id": n}),
    ("Fetch", 12, lambda n: {"replica_id": 2, "topics": [{"topic": n}]}),
    ("CreateTopics", 7, lambda n: {"topics": [{"name": n}], "validate_only": True}),
    ("CreatePartitions", 3, lambda n: {"topics": [{"name": n, "count": 2}]}),
    ("DeleteTopics", 5, lambda n: {"topic_names": [OWN, n]}),
    ("DeleteTopics", 6, lambda n: {"topics": [{"name": n}]}),
    ("DeleteRecords", 2, lambda n: {"topics": [{"name": n}]}),
    ("AlterPartitionReassignments", 0, lambda n: {"topics": [{"name": n}]}),
    ("ElectLeaders", 2, lambda n: {"topic_partitions": [{"topic": n}]}),
    ("AlterReplicaLogDirs", 2, lambda n: {"dirs": [{"topics": [{"name": n}]}]}),
    ("WriteTxnMarkers", 1, lambda n: {"markers": [{"topics": [{"name": n}]}]}),
    ("AlterConfigs", 2, lambda n: config(2, n)),
    ("IncrementalAlterConfigs", 1, lambda n: config(32, n)),
    ("IncrementalAlterConfigs", 1, lambda n: config(32, OWN, "errors.deadletterqueue.topic.name", n or "x")),
    *((api, 0, lambda n: {"group_id": n}) for api in ("JoinGroup", "SyncGroup", "Heartbeat", "LeaveGroup")),
    *((api, 1, lambda n: {"group_id": n}) for api in ("ConsumerGroupHeartbeat", "ShareFetch", "ShareAcknowledge")),
    *((api, 0, lambda n: {"group_id": n}) for api in ("OffsetDelete", "ReadShareGroupState", "WriteShareGroupState")),
    ("OffsetCommit", 9, lambda n: {"group_id": n}),
    ("DeleteGroups", 2, lambda n: {"groups_names": [n]}),
    ("ShareGroupHeartbeat", 1, lambda n: {"group_id": OWN, "subscribed_topic_names": [n]}),
    ("AlterShareGroupOffsets", 0, lambda n: {"group_id": OWN, "topics": [{"topic_name": n}]}),
    ("StreamsGroupHeartbeat", 0, lambda n: topology(state_changelog_topics=[{"name": n}])),
    ("StreamsGroupHeartbeat", 0, lambda n: topology(repartition_source_topics=[{"name": n}])),
    ("InitProducerId", 4, lambda n: {"transactional_id": n}),
    ("EndTxn", 4, lambda n: {"transactional_id": n}),
    ("AddPartitionsToTxn", 3, lambda n: {"v3_and_below_transactional_id": n}),
    ("AddPartitionsToTxn", 3, lambda n: {"v3_and_below_transactional_id": OWN, "v3_and_below_topics": [{"name": n}]}),
    ("AddPartitionsToTxn", 4, lambda n: {"transactions": [{"transactional_id": OWN, "topics": [{"name": n}]}]}),
    ("AddOffsetsToTxn", 3, lambda n: {"transactional_id": OWN, "group_id": n}),
    ("TxnOffsetCommit", 5, lambda n: {"transactional_id": n, "group_id": OWN}),
    ("CreateAcls", 3, lambda n: {"creations": [{"resource_type": 2, "resource_name": n, "resource_pattern_type": 4}]}),
    ("DeleteAcls", 3, lambda n: {"filters": [{"resource_name_filter": n, "pattern_type_filter": 1}]}),
    ("AlterClientQuotas", 1, lambda n: {"entries": [{"entity": [{"entity_name": OWN}, {"entity_name": n}]}]}),
]


@pytest.mark.parametrize(("api", "version", "values"), NAMED, ids=[row[0] for row in NAMED])
def test_only_names_of_the_run_are_changed(guard, api, version, values):
    assert allows(guard, api, version, **values(OWN))
    assert [name for name in OTHERS if allows(guard, api, version, **values(name))] == []


@pytest.mark.parametrize(
    ("api", "version", "field"),
    [("Produce", 13, "topic_data"), ("DeleteTopics", 6, "topics"), ("ShareFetch", 1, "topics"),
     ("InitializeShareGroupState", 0, "topics"), ("DeleteShareGroupState", 0, "topics")],
)  # fmt: skip
def test_only_topic_ids_of_the_run_are_changed(guard, api, version, field):
    group = {"group_id": OWN} if "Share" in api else {}
    ids = (OWN_ID, OTHER_ID, b"\3" * 16, bytes(16))
    allowed = [allows(guard, api, version, **group, **{field: [{"topic_id": one}]}) for one in ids]
    assert allowed == [True, False, False, False]


@pytest.mark.parametrize(
    ("api", "version", "values"),
    [
        ("DeleteTopics", 6, {"topics": [{"name": "orders", "topic_id": OWN_ID}]}),
        ("DeleteTopics", 6, {"topics": [{"name": OWN, "topic_id": OTHER_ID}]}),
        ("ElectLeaders", 2, {"topic_partitions": None}),
        ("ElectLeaders", 2, {"topic_partitions": []}),
        ("DeleteAcls", 3, {"filters": [{"resource_name_filter": None, "pattern_type_filter": 1}]}),
        ("DeleteAcls", 3, {"filters": [{"resource_name_filter": OWN, "pattern_type_filter": 2}]}),
        ("CreateAcls", 3, {"creations": [{"resource_type": 4, "resource_name": OWN, "resource_pattern_type": 3}]}),
        ("AlterClientQuotas", 1, {"entries": [{"entity": [{"entity_type": "user", "entity_name": None}]}]}),
        ("AlterClientQuotas", 1, {"entries": [{"entity": []}]}),
        *(("IncrementalAlterConfigs", 1, config(kind, OWN)) for kind in (4, 8, 16, 0)),
        ("CreateTopics", 7, {"topics": [{"name": OWN, "num_partitions": 100_001}]}),
        ("Fetch", 12, {"session_id": 77}),
        ("Fetch", 15, {"replica_state": {"replica_id": 2}, "topics": [{"topic_id": OTHER_ID}]}),
        *(("ConsumerGroupHeartbeat", 1, {"group_id": OWN, "subscribed_topic_regex": pattern})
          for pattern in (".*", f"{PREFIX}a|.*", f"{PREFIX}?.*", f"{PREFIX}{{0}}.*")),
        ("StreamsGroupHeartbeat", 0, topology(source_topic_regex=[".*"])),
    ],
)  # fmt: skip
def test_what_reaches_beyond_the_run_is_refused(guard, api, version, values):
    assert not allows(guard, api, version, **values)


def test_reads_and_own_patterns_pass(guard):
    assert allows(guard, "Metadata", 12, topics=[{"name": "orders"}], allow_auto_topic_creation=False)
    assert allows(guard, "Metadata", 1, topics=None)
    assert allows(guard, "Fetch", 12, topics=[{"topic": "orders"}])
    assert allows(guard, "ConsumerGroupHeartbeat", 1, group_id=OWN, subscribed_topic_regex=f"{PREFIX}.*")
    assert allows(guard, "InitProducerId", 4, transactional_id=None)


def test_apis_of_the_whole_cluster_are_refused(guard):
    words = ("Quorum", "Raft", "Vote", "Broker", "Controller", "Token", "Scram", "Features", "Envelope", "Snapshot")
    apis = [api for api in APIS.values() if any(word in api.name for word in words) and api.name not in READS]
    assert len(apis) >= 19
    assert [api.name for api in apis if allows(guard, api.name, api.high)] == []
    assert not allows(guard, "AlterPartition", 3)


def test_old_offset_commits_need_their_group_in_the_transaction(guard):
    ids = {"transactional_id": OWN, "group_id": OWN, "producer_id": 5, "producer_epoch": 0}
    assert not allows(guard, "TxnOffsetCommit", 3, **ids)
    guard.learn(message("AddOffsetsToTxnRequest", 3, **ids), message("AddOffsetsToTxnResponse", 3))
    assert allows(guard, "TxnOffsetCommit", 3, **ids)
    assert not allows(guard, "TxnOffsetCommit", 3, **ids | {"producer_id": 6})
    assert allows(guard, "EndTxn", 3, transactional_id=OWN)
    assert not allows(guard, "TxnOffsetCommit", 3, **ids)


def test_each_run_has_another_prefix():
    assert not Guard(new_prefix()).owns(f"{new_prefix()}topic")
