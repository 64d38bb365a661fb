"""Steps that change a cluster through every API that can. Each step notes the responses that it gets.

Running the steps again after a reset shows state that no API reads, such as quota usage: the responses differ.
"""

from __future__ import annotations

import time
from typing import Any, Final

from compat.harness.waiting import wait_until
from compat.kit.differential import run
from compat.kit.differential.cases.streams_groups import NO_TASKS, internal, part, topology
from compat.kit.guard.client import error_codes
from klamm.kproto import errors
from klamm.kproto.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from klamm.testing.wire import WireClient
from tests.control.like_new.visitor import Visitor

TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP = 2, 4, 8, 16, 32
DECLARED, CREATED, AUTOMATIC, DELETED = "declared", "created", "automatic", "deleted"
INTERNAL_TOPICS: Final = ("__consumer_offsets", "__transaction_state", "__share_group_state")
GROUPS: Final = ("classic", "consumer", "share", "streams", "simple", "emptied")
LOGGERS: Final = ("root", "klamm.server.network.listener")
FETCH_SESSIONS: Final = 4
FAILED: Final = "a step has failed"
_MINUTE_MS: Final = 60_000


def batch(*values: bytes, **options: Any) -> bytes:
    return run.batch(*values, timestamp=int(time.time() * 1000), **options)  # older producer state would expire


def _partition(topic: dict[str, Any], **fields: Any) -> list[dict[str, Any]]:
    """Return the `topics` of a request for one partition."""
    return [{**topic, "partitions": [fields]}]


def produce(visitor: Visitor, topic: str, records: bytes, **fields: Any) -> None:
    data = [{"topic_id": visitor.topic_id(topic), "partition_data": [{"index": 0, "records": records}]}]
    visitor.change("Produce", acks=-1, timeout_ms=10_000, topic_data=data, **fields)


def fetch_fields(visitor: Visitor, topic: str, offset: int, size: int = 1000) -> dict[str, Any]:
    name = {"topic_id": visitor.topic_id(topic)}
    rows = _partition(name, partition=0, fetch_offset=offset, partition_max_bytes=size)
    return {"leader_of": topic, "max_bytes": size, "topics": rows}


def _configure(visitor: Visitor, kind: int, name: str, key: str, value: str) -> None:
    resources = [{"resource_type": kind, "resource_name": name, "configs": [{"name": key, "value": value}]}]
    visitor.change("IncrementalAlterConfigs", resources=resources)


def _set_quota(visitor: Visitor, kind: str, name: str, key: str, value: float | None) -> None:
    change = {"key": key, "value": value or 0.0, "remove": value is None}
    entity = [{"entity_type": kind, "entity_name": name}]
    visitor.change("AlterClientQuotas", entries=[{"entity": entity, "ops": [change]}])
    visitor.settle()


def topics(visitor: Visitor) -> None:
    for name in (AUTOMATIC, DELETED):
        response = visitor.ask("Metadata", topics=[{"name": name}], allow_auto_topic_creation=True)
        visitor.note(
            f"the first Metadata of {name}", [(topic.error_code, len(topic.partitions)) for topic in response.topics]
        )
    visitor.sent.add("Metadata")
    created = {"name": CREATED, "num_partitions": 1, "replication_factor": -1}
    visitor.change("CreateTopics", topics=[created], timeout_ms=10_000)
    visitor.change("CreatePartitions", topics=[{"name": AUTOMATIC, "count": 2, "assignments": None}], timeout_ms=10_000)
    visitor.change("DeleteTopics", topics=[{"name": DELETED}], timeout_ms=10_000)
    visitor.settle()


def records(visitor: Visitor) -> None:
    producer = visitor.change("InitProducerId", transactional_id=None, transaction_timeout_ms=_MINUTE_MS)
    for name in (DECLARED, CREATED):
        produce(visitor, name, batch(b"a", b"b", producer_id=producer.producer_id, producer_epoch=0, base_sequence=0))
    visitor.change(
        "DeleteRecords", topics=_partition({"name": DECLARED}, partition_index=0, offset=1), timeout_ms=10_000
    )


def fetch_sessions(visitor: Visitor) -> None:
    """Open more sessions than the broker keeps."""
    fields = {"session_epoch": 0, **fetch_fields(visitor, CREATED, 2)}
    visitor.change("Fetch", **fields)
    for _ in range(FETCH_SESSIONS):
        visitor.ask("Fetch", **fields)


def classic_groups(visitor: Visitor) -> None:
    visitor.ask("FindCoordinator", coordinator_keys=["classic"])
    visitor.sent.add("FindCoordinator")
    for group in ("classic", "emptied"):
        member = {"group_id": group, "group_instance_id": "static"}
        timeouts = {"session_timeout_ms": _MINUTE_MS, "rebalance_timeout_ms": _MINUTE_MS}
        protocol = {"protocol_type": "test", "protocols": [{"name": "p", "metadata": b"m"}]}
        joined = visitor.change("JoinGroup", **member, **timeouts, **protocol)
        member |= {"member_id": joined.member_id, "generation_id": joined.generation_id}
        visitor.change("SyncGroup", **member, protocol_type="test", protocol_name="p")
        visitor.change("Heartbeat", **member)
    visitor.change("LeaveGroup", group_id="emptied", members=[{"group_instance_id": "static"}])
    visitor.change("DeleteGroups", groups_names=["emptied"])


def offsets(visitor: Visitor) -> None:
    for name in (DECLARED, CREATED, INTERNAL_TOPICS[0]):
        rows = _partition({"topic_id": visitor.topic_id(name)}, partition_index=0, committed_offset=1)
        visitor.change("OffsetCommit", group_id="simple", topics=rows)
    visitor.change("OffsetDelete", group_id="simple", topics=_partition({"name": CREATED}, partition_index=0))


def consumer_groups(visitor: Visitor) -> None:
    subscription = {"subscribed_topic_names": [DECLARED], "topic_partitions": [], "rebalance_timeout_ms": _MINUTE_MS}
    visitor.change("ConsumerGroupHeartbeat", group_id="consumer", member_id="m", **subscription)


def share_groups(visitor: Visitor) -> None:
    _configure(visitor, GROUP, "share", "share.auto.offset.reset", "earliest")
    visitor.settle()
    for name in (DECLARED, CREATED):
        rows = _partition({"topic_name": name}, partition_index=0, start_offset=1)
        visitor.change("AlterShareGroupOffsets", group_id="share", topics=rows)
    visitor.change("DeleteShareGroupOffsets", group_id="share", topics=[{"topic_name": DECLARED}])
    member, topic = {"group_id": "share", "member_id": "m"}, {"topic_id": visitor.topic_id(CREATED)}
    visitor.change("ShareGroupHeartbeat", **member, subscribed_topic_names=[CREATED])
    leader, limits = visitor.cluster.leader(CREATED), {"max_bytes": 1000, "max_records": 10, "batch_size": 10}
    rows = _partition(topic, partition_index=0)
    fetched = visitor.ask_node(leader, "ShareFetch", **member, **limits, min_bytes=1, max_wait_ms=5000, topics=rows)
    visitor.note("the acquired records", fetched.responses[0].partitions[0].acquired_records)
    visitor.sent.add("ShareFetch")
    accepted = [{"first_offset": 1, "last_offset": 1, "acknowledge_types": [1]}]
    rows = _partition(topic, partition_index=0, acknowledgement_batches=accepted)
    assert error_codes(visitor.ask_node(leader, "ShareAcknowledge", **member, share_session_epoch=1, topics=rows)) == {
        0
    }
    visitor.sent.add("ShareAcknowledge")


def share_states(visitor: Visitor) -> None:
    """Write to the share coordinator directly, as brokers do."""
    for group in ("emptied", "simple"):
        topic = {"topic_id": visitor.topic_id(DECLARED)}
        visitor.change("InitializeShareGroupState", group_id=group, topics=_partition(topic, start_offset=1))
        visitor.change("ReadShareGroupState", group_id=group, topics=_partition(topic, leader_epoch=1000))
        visitor.change(
            "WriteShareGroupState", group_id=group, topics=_partition(topic, leader_epoch=1000, start_offset=2)
        )
    visitor.change("DeleteShareGroupState", group_id="emptied", topics=_partition(topic))


def streams_groups(visitor: Visitor) -> None:
    """Join with a topology whose internal topic cannot be created, and wait until the broker reports that."""
    changelog = internal("changelog") | {"replication_factor": 9}
    member = {"group_id": "streams", "member_id": "m"}
    joining = {"rebalance_timeout_ms": _MINUTE_MS, "process_id": "p", "client_tags": [], **NO_TASKS}
    joining["topology"] = topology(part(0, DECLARED, state_changelog_topics=[changelog]))
    visitor.change("StreamsGroupHeartbeat", **member, **joining)
    wait_until(lambda: "replication" in str(visitor.ask("StreamsGroupHeartbeat", **member, **joining).status))
    visitor.note("a topology description", visitor.ask("StreamsGroupTopologyDescriptionUpdate", **member))
    visitor.sent.add("StreamsGroupTopologyDescriptionUpdate")


def transactions(visitor: Visitor) -> None:
    started = visitor.change("InitProducerId", transactional_id="payments", transaction_timeout_ms=_MINUTE_MS)
    epoch = {"producer_id": started.producer_id, "producer_epoch": started.producer_epoch}
    producer = {"transactional_id": "payments", **epoch}
    old_form = {f"v3_and_below_{name}": value for name, value in producer.items()}
    visitor.change("AddPartitionsToTxn", **old_form, v3_and_below_topics=[{"name": DECLARED, "partitions": [0]}])
    produce(visitor, DECLARED, batch(b"c", **epoch, base_sequence=0, transactional=True), transactional_id="payments")
    visitor.change("AddOffsetsToTxn", **producer, group_id="simple")
    rows = _partition({"topic_id": visitor.topic_id(DECLARED)}, partition_index=0, committed_offset=2)
    visitor.change("TxnOffsetCommit", **producer, group_id="simple", topics=rows)
    visitor.change("EndTxn", **producer, committed=True)
    marker = {"producer_id": 9999, "topics": [{"name": CREATED, "partition_indexes": [0]}]}
    visitor.change("WriteTxnMarkers", markers=[marker])


def quotas(visitor: Visitor) -> None:
    """Set each quota, send a request that it allows, and then exceed it for minutes."""
    _set_quota(visitor, "client-id", "writer", "producer_byte_rate", 1000)
    _set_quota(visitor, "client-id", "reader", "consumer_byte_rate", 1000)
    _set_quota(visitor, "client-id", "creator", "controller_mutation_rate", 0.1)
    _set_quota(visitor, "user", "alice", "request_percentage", 1)
    produce(visitor, CREATED, batch(b"small"), client="writer")
    produce(visitor, CREATED, batch(bytes(200_000)), client="writer")
    for offset in (5, 4):  # the end of the partition, and the large record
        response = visitor.ask("Fetch", client="reader", **fetch_fields(visitor, CREATED, offset))
        visitor.note(f"a fetch from {offset} is throttled", response.throttle_time_ms > 0)
    many = [{"name": "many", "num_partitions": 6, "replication_factor": 1}]
    response = visitor.ask("CreateTopics", client="creator", topics=many, timeout_ms=10_000)
    visitor.note("the errors for many partitions", sorted(error_codes(response)))


def connection_rate(visitor: Visitor) -> None:
    """Use up most of the 60 connections that the quota allows in a burst."""
    _set_quota(visitor, "ip", "127.0.0.1", "connection_creation_rate", 6)
    served = 0
    try:
        while served < 40:
            with WireClient(visitor.cluster.nodes[1].bootstrap_servers) as connection:
                connection.ask(ApiVersionsRequest(), 0, ApiVersionsResponse)
            served += 1
    except ConnectionError:
        visitor.note("a connection is refused", True)
    _set_quota(visitor, "ip", "127.0.0.1", "connection_creation_rate", None)


def placement(visitor: Visitor) -> None:
    rows = _partition({"name": DECLARED}, partition_index=0, replicas=[1])
    visitor.change("AlterPartitionReassignments", topics=rows, timeout_ms=10_000)
    elected = visitor.ask("ElectLeaders", topic_partitions=[{"topic": CREATED, "partitions": [0]}], timeout_ms=10_000)
    assert error_codes(elected) <= {errors.NONE, errors.ELECTION_NOT_NEEDED}
    directory = visitor.ask_node(1, "DescribeLogDirs", topics=None).results[-1].log_dir
    visitor.change("AlterReplicaLogDirs", dirs=[{"path": directory, "topics": [{"name": CREATED, "partitions": [0]}]}])
    visitor.sent.add("ElectLeaders")


def settings(visitor: Visitor) -> None:
    """Change a setting of each type of resource, and of each kind of topic."""
    replaced = {"resource_type": GROUP, "resource_name": "share", "configs": []}
    visitor.change("AlterConfigs", resources=[replaced])
    for name in (DECLARED, CREATED, *INTERNAL_TOPICS):
        _configure(visitor, TOPIC, name, "max.message.bytes", "500000")
        _configure(visitor, TOPIC, name, "segment.bytes", "50000000")
    _configure(visitor, BROKER, "1", "message.max.bytes", "600000")
    _configure(visitor, BROKER, "", "log.segment.bytes", "60000000")
    _configure(visitor, CLIENT_METRICS, "subscription", "interval.ms", "1000")
    _configure(visitor, GROUP, "consumer", "consumer.session.timeout.ms", "50000")
    for name, level in zip(LOGGERS, ("FATAL", "ERROR"), strict=True):
        _configure(visitor, BROKER_LOGGER, "1", name, level)


def security(visitor: Visitor) -> None:
    acl = {"resource_type": 2, "resource_pattern_type": 3, "host": "*", "operation": 3, "permission_type": 3}
    visitor.change("CreateAcls", creations=[acl | {"resource_name": name, "principal": "User:bob"} for name in "ab"])
    any_acl = {"resource_type_filter": 1, "pattern_type_filter": 1, "operation": 1, "permission_type": 1}
    visitor.change(
        "DeleteAcls", filters=[any_acl | {"resource_name_filter": "a", "principal_filter": None, "host_filter": None}]
    )
    password = {"mechanism": 2, "iterations": 5000, "salt": b"salt", "salted_password": bytes(64)}
    upsertions = [password | {"name": name} for name in ("alice", "carol")]
    visitor.change("AlterUserScramCredentials", upsertions=upsertions, deletions=[{"name": "bob", "mechanism": 2}])
    owner = {"owner_principal_type": None, "owner_principal_name": None, "max_lifetime_ms": -1}
    kept, expired = (visitor.change("CreateDelegationToken", **owner) for _ in range(2))
    visitor.change("RenewDelegationToken", hmac=kept.hmac, renew_period_ms=10 * _MINUTE_MS)
    visitor.change("ExpireDelegationToken", hmac=expired.hmac, expiry_time_period_ms=-1)


def schemas(visitor: Visitor) -> None:
    for path, method, body in (
        ("/subjects/orders-value/versions", "POST", {"schema": '"string"'}),
        ("/subjects/:.other:orders-value/versions", "POST", {"schema": '"int"'}),
        ("/config", "PUT", {"compatibility": "NONE"}),
        ("/config/orders-value", "PUT", {"compatibility": "FULL"}),
        ("/mode/orders-value", "PUT", {"mode": "READONLY"}),
        ("/mode", "PUT", {"mode": "READONLY"}),
    ):
        status, text = visitor.registry(method, path, body)
        assert status == 200, text


def features(visitor: Visitor) -> None:
    update = {"feature": "group.version", "max_version_level": 0, "upgrade_type": 2}
    visitor.change("UpdateFeatures", feature_updates=[update], timeout_ms=10_000)


STEPS: Final = (
    topics, records, fetch_sessions, classic_groups, offsets, consumer_groups, share_groups, share_states,
    streams_groups, transactions, quotas, connection_rate, placement, settings, security, schemas, features,
)  # fmt: skip


def change_everything(visitor: Visitor) -> None:
    """Run all steps. A step's failure is noted like a response, so that it does not hide other differences."""
    for step in STEPS:
        visitor.step = step.__name__
        try:
            step(visitor)
        except (AssertionError, TimeoutError) as error:
            visitor.note(FAILED, f"{step.__name__}: {error!r}")
    visitor.settle()
