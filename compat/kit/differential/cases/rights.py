"""Cases that call every API as users with one permission each, to compare what is allowed and what is denied."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any

from compat.kit.differential.cases import add_case
from compat.kit.differential.cases.groups import create_internal_topics
from compat.kit.differential.run import Run, Topic, batch
from compat.kit.users import CLUSTER, GROUP, TOPIC, TRANSACTIONAL_ID, USERS
from klamm.kproto.catalog import message_class
from klamm.kproto.messages.create_acls import CreateAclsRequest

LITERAL, ALLOW = 3, 3
NO_PRODUCER = 999_999

Requests = Iterator[tuple[str, dict[str, Any]]]


def requests(mine: Topic, other: Topic, group: str, txn: str) -> Requests:
    """Yield each request as (API, fields).

    Most requests name two resources: one that the users' ACLs cover, and one that they do not.
    """
    topics, groups, txns = (mine, other), [group, f"{group}-other"], [txn, f"{txn}-other"]
    yield from _record_requests(topics)
    yield from _coordinator_requests(topics, groups, txns)
    yield from _admin_requests(topics, groups)


def _first_partitions(topics: Sequence[Topic]) -> list[dict[str, Any]]:
    return [{"name": t.name, "partition_indexes": [0]} for t in topics]


def _record_requests(topics: Sequence[Topic]) -> Requests:
    mine = topics[0]
    names = [{"name": topic.name} for topic in topics]
    records = batch(b"1")
    produced = [
        {"name": t.name, "topic_id": t.topic_id, "partition_data": [{"index": 0, "records": records}]} for t in topics
    ]
    yield "Produce", {"transactional_id": None, "acks": -1, "timeout_ms": 9000, "topic_data": produced}
    rows = [{"partition": 0, "fetch_offset": 0, "partition_max_bytes": 1 << 20}]
    fetched = [{"topic": t.name, "topic_id": t.topic_id, "partitions": rows} for t in topics]
    fetch = {"max_wait_ms": 0, "min_bytes": 0, "max_bytes": 1 << 20, "isolation_level": 0, "topics": fetched}
    yield "Fetch", {"replica_id": -1, **fetch}
    listed = [{"name": t.name, "partitions": [{"partition_index": 0, "timestamp": -1}]} for t in topics]
    yield "ListOffsets", {"replica_id": -1, "topics": listed}
    for wanted in (names, None, []):
        yield "Metadata", {"topics": wanted, "allow_auto_topic_creation": False}
    new = [{"name": f"{mine.name}-auto"}]
    yield "Metadata", {"topics": new, "allow_auto_topic_creation": True, "include_topic_authorized_operations": True}


def _coordinator_requests(topics: Sequence[Topic], groups: list[str], txns: list[str]) -> Requests:
    group, indexed = groups[0], _first_partitions(topics)
    offset = {"partition_index": 0, "committed_offset": 1, "committed_metadata": ""}
    committed = [{"name": t.name, "topic_id": t.topic_id, "partitions": [offset]} for t in topics]
    for one in groups:
        commit = {"group_id": one, "generation_id_or_member_epoch": -1, "member_id": "", "topics": committed}
        yield "OffsetCommit", commit
    wanted_offsets = [{**row, "topic_id": topic.topic_id} for row, topic in zip(indexed, topics, strict=True)]
    wanted_groups = [{"group_id": one, "topics": wanted_offsets} for one in groups]
    yield "OffsetFetch", {"group_id": group, "topics": indexed, "groups": wanted_groups}
    for kind, keys in ((0, groups), (1, txns), (2, [f"{group}:AAAAAAAAAAAAAAAAAAAAAQ:0"])):
        yield "FindCoordinator", {"key": keys[0], "key_type": kind, "coordinator_keys": keys}
    for one in groups:
        member = {"group_id": one, "member_id": "m", "generation_id": 1}
        yield "Heartbeat", member
        yield "LeaveGroup", {"group_id": one, "member_id": "m", "members": [{"member_id": "m"}]}
        yield "SyncGroup", {**member, "protocol_type": "consumer", "protocol_name": "range", "assignments": []}
        yield "OffsetDelete", {"group_id": one, "topics": [{"name": t.name, "partitions": [{"partition_index": 0}]}
                                                           for t in topics]}  # fmt: skip
        yield "ConsumerGroupHeartbeat", {"group_id": one, "member_id": "m", "member_epoch": 1}
        yield "StreamsGroupHeartbeat", {"group_id": one, "member_id": "m", "member_epoch": 1}
        yield "ShareGroupHeartbeat", {"group_id": one, "member_id": "m", "member_epoch": 1}
        reset = [{"topic_name": t.name, "partitions": [{"partition_index": 0, "start_offset": 0}]} for t in topics]
        yield "AlterShareGroupOffsets", {"group_id": one, "topics": reset}
        yield "DeleteShareGroupOffsets", {"group_id": one, "topics": [{"topic_name": t.name} for t in topics]}
    yield "DescribeGroups", {"groups": groups, "include_authorized_operations": True}
    for api in ("ConsumerGroupDescribe", "ShareGroupDescribe", "StreamsGroupDescribe"):
        yield api, {"group_ids": groups, "include_authorized_operations": True}
    shared = [{"topic_name": t.name, "partitions": [0]} for t in topics]
    yield "DescribeShareGroupOffsets", {"groups": [{"group_id": one, "topics": shared} for one in groups]}
    yield "ListGroups", {"states_filter": [], "types_filter": []}
    for new_producer in (None, *txns):
        yield "InitProducerId", {"transactional_id": new_producer, "transaction_timeout_ms": 60000}
    for one in txns:
        producer = {"transactional_id": one, "producer_id": NO_PRODUCER, "producer_epoch": 0}
        yield "AddOffsetsToTxn", {**producer, "group_id": group}
        yield "EndTxn", {**producer, "committed": True}
        yield "TxnOffsetCommit", {**producer, "group_id": group, "topics": committed}
        added = [{"name": t.name, "partitions": [0]} for t in topics]
        yield "AddPartitionsToTxn", {"v3_and_below_transactional_id": one, "v3_and_below_producer_id": NO_PRODUCER,
                                     "v3_and_below_producer_epoch": 0, "v3_and_below_topics": added,
                                     "transactions": [{**producer, "verify_only": True, "topics": added}]}  # fmt: skip
    yield "DescribeTransactions", {"transactional_ids": txns}
    yield "ListTransactions", {"state_filters": [], "producer_id_filters": []}


def _admin_requests(topics: Sequence[Topic], groups: list[str]) -> Requests:
    (mine, other), indexed = topics, _first_partitions(topics)
    yield "DescribeProducers", {"topics": indexed}
    epochs = [{"topic": t.name, "partitions": [{"partition": 0, "leader_epoch": 0}]} for t in topics]
    yield "OffsetForLeaderEpoch", {"replica_id": -2, "topics": epochs}
    yield "WriteTxnMarkers", {"markers": []}
    resources = (2, mine.name), (2, other.name), (4, "1"), (32, groups[0]), (32, groups[1]), (16, "m")
    configs = [{"resource_type": kind, "resource_name": name, "configuration_keys": []} for kind, name in resources]
    yield "DescribeConfigs", {"resources": configs}
    changed = [{"resource_type": row["resource_type"], "resource_name": row["resource_name"], "configs": []}
               for row in configs]  # fmt: skip
    yield "AlterConfigs", {"resources": changed[:2], "validate_only": True}
    yield "IncrementalAlterConfigs", {"resources": changed, "validate_only": True}
    yield "ListConfigResources", {"resource_types": [2]}
    yield "DescribeLogDirs", {"topics": [{"topic": t.name, "partitions": [0]} for t in topics]}
    yield "AlterReplicaLogDirs", {"dirs": []}
    yield "DescribeClientQuotas", {"components": [], "strict": False}
    yield "AlterClientQuotas", {"entries": [], "validate_only": True}
    yield "DescribeUserScramCredentials", {"users": []}
    yield "AlterUserScramCredentials", {"deletions": [], "upsertions": []}
    yield "DescribeAcls", {"resource_type_filter": 6, "pattern_type_filter": 1, "operation": 1, "permission_type": 1}
    yield "CreateAcls", {"creations": []}
    yield "DeleteAcls", {"filters": []}
    yield "DescribeCluster", {"include_cluster_authorized_operations": True}
    yield "DescribeQuorum", {"topics": [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]}
    for topic in topics:  # one request each, because Kafka returns several denied topics in any order
        yield "DescribeTopicPartitions", {"topics": [{"name": topic.name}]}
    yield "UpdateFeatures", {"feature_updates": [], "validate_only": True}
    yield "UnregisterBroker", {"broker_id": 99}
    elected = [{"topic": t.name, "partitions": [0]} for t in topics]
    yield "ElectLeaders", {"election_type": 0, "topic_partitions": elected}
    yield "AlterPartitionReassignments", {"topics": []}
    yield "ListPartitionReassignments", {"topics": indexed}
    created = [{"name": f"{mine.name}-{n}", "num_partitions": 1, "replication_factor": 1} for n in ("new", "newer")]
    yield "CreateTopics", {"topics": created, "timeout_ms": 9000, "validate_only": True}
    more = [{"name": t.name, "count": 2, "assignments": None} for t in topics]
    yield "CreatePartitions", {"topics": more, "timeout_ms": 9000, "validate_only": True}
    emptied = [{"name": t.name, "partitions": [{"partition_index": 0, "offset": 0}]} for t in topics]
    yield "DeleteRecords", {"topics": emptied, "timeout_ms": 9000}
    yield "DeleteGroups", {"groups_names": [f"{one}-none" for one in groups]}
    yield "DeleteTopics", {"topic_names": [t.name for t in topics], "topics": [{"name": t.name} for t in topics],
                           "timeout_ms": 9000}  # fmt: skip


def _ask(user: str, run: Run) -> None:
    """Create the ACL of `user`, if it has one, and call each API as that user in its lowest and highest version."""
    right = USERS[user]
    group, txn = run.new_name("group"), run.new_name("txn")
    if right is not None:
        mine = run.new_name()
        names = {TOPIC: mine, GROUP: group, CLUSTER: "kafka-cluster", TRANSACTIONAL_ID: txn}
    create_internal_topics(run)
    run.producer_id()  # a new Kafka broker has no producer ids yet
    peer = run.user(user)
    for take in (min, max):
        topics = run.topic(), run.topic()
        if right is not None:
            names[TOPIC] = topics[0].name
            rule = {"resource_type": right.resource_type, "resource_name": names[right.resource_type],
                    "resource_pattern_type": LITERAL, "principal": f"User:{user}", "host": "*",
                    "operation": right.operation, "permission_type": ALLOW}  # fmt: skip
            run.quiet(CreateAclsRequest, 3, creations=[rule])
            run.settle()
        for api, values in requests(*topics, group, txn):
            request = message_class(f"{api}Request")
            # Before version 1, Metadata cannot ask for an empty list of topics.
            if versions := peer.versions(request, low=int(api == "Metadata")):
                peer.ask(request, take(versions), **values)


for _user in USERS:
    add_case(f"rights.{_user}", partial(_ask, _user), "guarded")
