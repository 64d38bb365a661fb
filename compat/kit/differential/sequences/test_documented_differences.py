"""Shows the documented differences that no case can, for example because they need a restart.

Each test runs one scenario on both servers, and states both outcomes: first klamm's, then Kafka's.
"""

import time

import pytest

from compat.harness.waiting import wait_until
from compat.kit.differential.run import fit
from compat.kit.differential.sequences.sides import LONG_MS, started
from compat.kit.differential.sequences.transactions import states
from klamm.kproto import errors
from klamm.kproto.formats.consumer_protocol import ConsumerProtocolSubscription
from klamm.kproto.messages.produce import ProduceRequest, ProduceResponse
from klamm.kproto.records import Record, build_batch

pytestmark = pytest.mark.soak("restarts real Kafka")

WITH_ACLS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}


@pytest.fixture(scope="module")
def servers():
    with started(has_restarts=True, more_settings=WITH_ACLS) as running:
        yield running


def on_both(servers, scenario):
    return [scenario(side) for side in servers.pairs[0]]


def across_restart(servers, scenario, *, kill=False):
    """Run a generator on both servers, restart them at its first `yield`, and return what it yields next."""
    runs = on_both(servers, scenario)
    for run in runs:
        next(run)
    servers.restart(kill=kill)
    return [next(run) for run in runs]


def create(side, topic, settings=None):
    side.create_topic(topic, 1, settings or {})
    side.await_metadata()


def new_producer(side, transactional_id=None):
    response = side.call("InitProducerId", 1, transactional_id=transactional_id, transaction_timeout_ms=LONG_MS)
    return {"transactional_id": transactional_id, "producer_id": response["producer_id"], "producer_epoch": 0}


def produce(side, topic, transactional_id=None, timestamp=None, **header):
    """Write one record without a key in Produce v7, and return the partition's response as it is."""
    record = Record(0, timestamp or now_ms(), None, b"v")
    data = build_batch([record], transactional=transactional_id is not None, **side.actual(header))
    topics = [{"name": topic, "partition_data": [{"index": 0, "records": data}]}]
    request = fit(ProduceRequest, 7, transactional_id=transactional_id, acks=-1, timeout_ms=LONG_MS, topic_data=topics)
    return side["admin"].ask(request, 7, ProduceResponse).responses[0].partition_responses[0]


def now_ms():
    return int(time.time() * 1000)


def begin_transaction(side, topic, producer):
    fields = {**producer, "topics": [{"name": topic, "partitions": [0]}]}
    side.call("AddPartitionsToTxn", 3, **{f"v3_and_below_{name}": value for name, value in fields.items()})


def end_transaction(side, producer, *, commit):
    side.call("EndTxn", 3, **producer, committed=commit)
    states(side, [producer["transactional_id"]])


def produce_in_transaction(side, topic, producer, **more):
    begin_transaction(side, topic, producer)
    return produce(side, topic, base_sequence=0, **producer, **more)


def fetch(side, *topics, limit=1 << 20, **more):
    partitions = [{"partition": 0, "fetch_offset": 0, "partition_max_bytes": limit}]
    rows = [{"topic": topic, "partitions": partitions} for topic in topics]
    return side.call("Fetch", 12, max_wait_ms=0, min_bytes=1, topics=rows, **more)


def delete_records(side, topic, offset):
    topics = [{"name": topic, "partitions": [{"partition_index": 0, "offset": offset}]}]
    side.call("DeleteRecords", 2, topics=topics, timeout_ms=LONG_MS)


def deny(side, topic):
    """Deny all operations on a topic to everyone."""
    acl = {"resource_type": 2, "resource_name": topic, "resource_pattern_type": 3, "principal": "User:*", "host": "*"}
    side.call("CreateAcls", 3, creations=[{**acl, "operation": 2, "permission_type": 2}])
    side.await_metadata()


def join_consumer_group(side, group, topic):
    fields = {"rebalance_timeout_ms": LONG_MS, "subscribed_topic_names": [topic], "topic_partitions": []}
    return side.call("ConsumerGroupHeartbeat", 1, group_id=group, member_id="m", member_epoch=0, **fields)


def share_heartbeat(side, group, topic, epoch=0):
    names = [topic] if epoch == 0 else None
    return side.call(
        "ShareGroupHeartbeat", 1, group_id=group, member_id="m", member_epoch=epoch, subscribed_topic_names=names
    )


def share_offsets(side, group):
    (row,) = side.call("DescribeShareGroupOffsets", 1, groups=[{"group_id": group, "topics": None}])["groups"]
    return [(one["start_offset"], one["lag"]) for topic in row["topics"] for one in topic["partitions"]]


def acquire(side, name):
    """Let a new share group acquire the three records of a new topic. Return the session's next epoch."""
    create(side, name)
    for _ in range(3):
        produce(side, name)
    side.configure(32, name, {"share.auto.offset.reset": "earliest"})
    side.await_metadata()
    share_heartbeat(side, name, name)
    wait_until(lambda: share_offsets(side, name))
    topics = [{"topic_id": name, "partitions": [{"partition_index": 0, "acknowledgement_batches": []}]}]
    fields = {"group_id": name, "member_id": "m", "topics": topics, "forgotten_topics_data": []}
    limits = {"max_wait_ms": 500, "min_bytes": 1, "max_records": 10, "batch_size": 10}
    for epoch in range(20):
        response = side[name].call("ShareFetch", 2, share_session_epoch=epoch, **fields, **limits)
        if any(row["acquired_records"] for topic in response["responses"] for row in topic["partitions"]):
            return epoch + 1
    raise AssertionError(f"{side.name} has delivered no records")


def test_the_retry_of_an_earlier_batch_after_a_restart(servers):
    def scenario(side):
        create(side, "retried")
        producer = new_producer(side)
        for sequence in range(5):
            produce(side, "retried", base_sequence=sequence, **producer)
        yield
        yield [produce(side, "retried", base_sequence=sequence, **producer).error_code for sequence in (0, 4)]

    assert across_restart(servers, scenario) == [[0, 0], [errors.OUT_OF_ORDER_SEQUENCE_NUMBER, 0]]


def test_the_producer_of_deleted_records_after_a_crash(servers):
    def scenario(side):
        create(side, "emptied", {"segment.ms": 1000})
        produce(side, "emptied", base_sequence=0, **new_producer(side))
        for later_ms in (2000, 4000):  # each begins a segment
            produce(side, "emptied", timestamp=now_ms() + later_ms)
        delete_records(side, "emptied", 2)
        yield
        response = side.call("DescribeProducers", 0, topics=[{"name": "emptied", "partition_indexes": [0]}])
        yield len(response["topics"][0]["partitions"][0]["active_producers"])

    assert across_restart(servers, scenario, kill=True) == [1, 0]


def test_a_recreated_topic_after_a_restart(servers):
    """The predecessor's `cleanup.policy` makes Kafka refuse a record without a key."""

    def scenario(side):
        create(side, "recreated", {"cleanup.policy": "compact"})
        side.delete_topic("recreated")
        create(side, "recreated")
        assert produce(side, "recreated").error_code == errors.NONE
        yield
        yield produce_in_transaction(side, "recreated", new_producer(side, "recreated")).error_code

    assert across_restart(servers, scenario) == [errors.NONE, errors.INVALID_RECORD]


def test_the_timestamp_of_a_retry_after_a_crash(servers):
    def scenario(side):
        create(side, "timed")
        producer, timestamp = new_producer(side, "timed"), now_ms() - 60_000
        produce_in_transaction(side, "timed", producer, timestamp=timestamp)
        end_transaction(side, producer, commit=True)
        yield
        retry = produce_in_transaction(side, "timed", producer, timestamp=timestamp)
        assert (retry.error_code, retry.base_offset) == (errors.NONE, 0)
        yield retry.log_append_time_ms == timestamp

    assert across_restart(servers, scenario, kill=True) == [True, False]


def test_a_fetch_session_with_a_denied_topic(servers):
    def scenario(side):
        create(side, "in-session")
        session_id = fetch(side, "in-session", session_epoch=0)["session_id"]
        deny(side, "in-session")
        response = fetch(side, session_id=session_id, session_epoch=1)
        return [response["error_code"], *(topic["partitions"][0]["error_code"] for topic in response["responses"])]

    assert on_both(servers, scenario) == [[errors.FETCH_SESSION_ID_NOT_FOUND], [0, errors.TOPIC_AUTHORIZATION_FAILED]]


def test_an_unauthorized_subscription(servers):
    def scenario(side):
        deny(side, "denied")
        response = join_consumer_group(side, "denied", "denied")
        return response["error_code"], bool(response["error_message"])

    code = errors.TOPIC_AUTHORIZATION_FAILED
    assert on_both(servers, scenario) == [(code, True), (code, False)]


def test_aborted_transactions_in_a_response_without_records(servers):
    def scenario(side):
        for topic in ("first", "unstable"):
            create(side, topic)
            produce(side, topic)
        produce_in_transaction(side, "unstable", new_producer(side, "open"))
        aborting = new_producer(side, "aborted")
        produce_in_transaction(side, "unstable", aborting)
        end_transaction(side, aborting, commit=False)
        responses = [fetch(side, "first", "unstable", limit=limit, isolation_level=1) for limit in (0, 1)]
        rows = [
            one["partitions"][0]
            for response in responses
            for one in response["responses"]
            if one["topic"] == "unstable"
        ]
        assert [(row["last_stable_offset"], row["records"]) for row in rows] == [(1, b"")] * 2
        return [None if row["aborted_transactions"] is None else len(row["aborted_transactions"]) for row in rows]

    assert on_both(servers, scenario) == [[0, 0], [1, None]]


def test_an_acknowledgement_for_a_deleted_topic(servers):
    def scenario(side):
        epoch = acquire(side, "deleted")
        side.delete_topic("deleted")
        side.await_metadata()
        batches = [{"first_offset": 0, "last_offset": 2, "acknowledge_types": [1]}]
        topics = [{"topic_id": "deleted", "partitions": [{"partition_index": 0, "acknowledgement_batches": batches}]}]
        session = {"group_id": "deleted", "member_id": "m", "share_session_epoch": epoch}
        response = side["deleted"].call("ShareAcknowledge", 2, topics=topics, **session)
        return [response["error_code"], *(topic["partitions"][0]["error_code"] for topic in response["responses"])]

    assert on_both(servers, scenario) == [[0, errors.UNKNOWN_TOPIC_ID], [errors.UNKNOWN_SERVER_ERROR]]


def test_deleting_the_offsets_of_a_share_group_that_never_had_any(servers):
    def scenario(side):
        create(side, "unread")
        share_heartbeat(side, "unread", "missing")
        share_heartbeat(side, "unread", "missing", epoch=-1)
        response = side.call("DeleteShareGroupOffsets", 0, group_id="unread", topics=[{"topic_name": "unread"}])
        return [response["error_code"], *(row["error_code"] for row in response["responses"])]

    assert on_both(servers, scenario) == [[0, errors.UNKNOWN_TOPIC_OR_PARTITION], [0]]


def test_converting_a_classic_group_that_is_changing_its_assignor(servers):
    def join(side, client, member_id, *assignors):
        metadata = b"\0\1" + ConsumerProtocolSubscription(topics=["fixed-3"], owned_partitions=[]).encode(1)
        fields = {"session_timeout_ms": LONG_MS, "rebalance_timeout_ms": LONG_MS, "protocol_type": "consumer"}
        protocols = [{"name": name, "metadata": metadata} for name in assignors]
        return side[client].begin(
            "JoinGroup", 3, group_id="changing", member_id=member_id, protocols=protocols, **fields
        )

    def scenario(side):
        assert join(side, "a", "", "range", "sticky")()["protocol_name"] == "range"
        join(side, "b", "", "sticky")
        wait_until(lambda: len(side.call("DescribeGroups", 5, groups=["changing"])["groups"][0]["members"]) == 2)
        return join_consumer_group(side, "changing", "fixed-3")["error_code"]

    assert on_both(servers, scenario) == [errors.GROUP_ID_NOT_FOUND, errors.UNKNOWN_SERVER_ERROR]


def test_the_documentation_of_a_setting(servers):
    def scenario(side):
        resource = {"resource_type": 2, "resource_name": "fixed-3", "configuration_keys": ["retention.ms"]}
        response = side.call("DescribeConfigs", 4, resources=[resource], include_documentation=True)
        return response["results"][0]["configs"][0]["documentation"]

    own, kafkas = on_both(servers, scenario)
    assert own and kafkas and own != kafkas
