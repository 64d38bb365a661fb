"""A scenario for each timer that `advance` covers. The scenarios use raw requests, so they also run on Kafka.

A time unit is a second in real time, and a minute with `advance`. A scenario starts its timers, and returns what it
observes shortly before and after they expire. `SCENARIOS` has the results of Kafka 4.4.
"""

import contextlib
import time
import uuid

from compat.harness.fitting import fit
from compat.harness.waiting import wait_until
from klamm.client import groups, offsets, reading, topics
from klamm.client.blocking import Client
from klamm.client.wire_client import WireClient
from klamm.kproto import errors
from klamm.kproto.catalog import message_class
from klamm.kproto.errors import KafkaError
from klamm.kproto.records import Record, batches, build_batch, iter_records

DEADLINE, BEFORE, AFTER = 10, 8, 12
OFFSETS = 60
"""offsets.retention.minutes is at least 1."""
KINDS = ("classic", "consumer", "share", "streams")
SCENARIOS = {}
_AGAIN = {
    errors.COORDINATOR_LOAD_IN_PROGRESS, errors.COORDINATOR_NOT_AVAILABLE, errors.NOT_COORDINATOR,
    errors.CONCURRENT_TRANSACTIONS,
}  # fmt: skip


def settings(unit_ms):
    deadline_ms = DEADLINE * unit_ms
    found = {
        "offsets.topic.num.partitions": 3,
        "transaction.state.log.num.partitions": 2,
        "share.coordinator.state.topic.num.partitions": 1,
        "transactional.id.expiration.ms": deadline_ms,
        "producer.id.expiration.ms": deadline_ms,
        "offsets.retention.minutes": OFFSETS * unit_ms // 60_000,
        "group.share.record.lock.duration.ms": deadline_ms,
        "group.share.min.record.lock.duration.ms": min(deadline_ms, 30_000),
        "group.share.max.record.lock.duration.ms": max(deadline_ms, 30_000),
    }
    for kind in KINDS[1:]:
        found |= {f"group.{kind}.{bound}session.timeout.ms": deadline_ms for bound in ("", "min.", "max.")}
        found |= {f"group.{kind}.{bound}heartbeat.interval.ms": 500 for bound in ("", "min.", "max.")}
    return {name: str(value) for name, value in found.items()}


def scenario(*outcome, name=None):
    def add(function):
        SCENARIOS[name or function.__name__] = function, list(outcome)
        return function

    return add


class World:
    """A cluster as one scenario sees it. `pass_ms(world, span_ms)` lets time pass; None for real time."""

    def __init__(self, address, unit_ms, pass_ms=None):
        self.unit_ms, self._pass_ms = unit_ms, pass_ms
        self.name = f"n{uuid.uuid4().hex[:8]}"
        """That of its topic, its group and its transactional id."""
        self.alive = []
        """The members that send heartbeats in real time."""
        self._resources = contextlib.ExitStack()
        self.client = self._resources.enter_context(Client(address.split(","), time))
        self._wires = {}
        self.begin()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._resources.close()

    def begin(self):
        self._begun_s, self._now = time.monotonic(), 0

    def at(self, units):
        """Continue so long after `begin`."""
        if self._pass_ms is not None:
            self._pass_ms(self, round((units - self._now) * self.unit_ms))
            self._now = units
            return
        while (left_s := self._begun_s + units * self.unit_ms / 1000 - time.monotonic()) > 0:
            for member in self.alive:
                member.beat()
            time.sleep(min(left_s, 0.3))

    def around(self, look, before=BEFORE, after=AFTER):
        self.at(before)
        first = look()
        self.at(after)
        return [first, look()]

    def ms(self, units=DEADLINE):
        return units * self.unit_ms

    # Connections

    def connect(self, node_id):
        (broker,) = (each for each in self.client.metadata().brokers if each.node_id == node_id)
        return self._resources.enter_context(WireClient(f"{broker.host}:{broker.port}"))

    def coordinator(self, key_type=0):
        """The id of its node."""
        wire = self._wire(self.client.metadata().brokers[0].node_id)
        return accepted(wire, "FindCoordinator", 3, key=self.name, key_type=key_type).node_id

    def leader(self):
        return self.client.metadata([self.name]).topics[0].partitions[0].leader_id

    def _wire(self, node_id):
        if node_id not in self._wires:
            self._wires[node_id] = self.connect(node_id)
        return self._wires[node_id]

    def reconnect(self):
        self._wires.clear()
        self.client.close()

    # Records

    def create_topic(self, replicas=None, **config):
        rows = [(name.replace("_", "."), str(value)) for name, value in config.items()]
        replicas = replicas or len(self.client.metadata().brokers)
        self.client.run(topics.create_topic(self.name, partitions=1, replication_factor=replicas, config=rows))
        self.client.run(topics.await_topics([self.name]))
        self.start_offset()

    def produce(self, *keys, value=b"v", age=0, transactional_id=None, **producer):
        """One batch. Returns the name of the error code."""
        now_ms = time.time_ns() // 1_000_000 - self.ms(age)
        data = build_batch([Record(index, now_ms, key.encode(), value) for index, key in enumerate(keys)], **producer)
        rows = [{"name": self.name, "partition_data": [{"index": 0, "records": data}]}]
        values = {"transactional_id": transactional_id, "acks": -1, "timeout_ms": 10_000, "topic_data": rows}
        response = ask(self._wire(self.leader()), "Produce", 9, **values)
        return errors.name_of(response.responses[0].partition_responses[0].error_code)

    def start_offset(self):
        return self.client.run(offsets.list_offsets([(self.name, 0)], offsets.EARLIEST))[self.name, 0].offset

    def keys(self):
        """Those in the log, as one text."""
        key, found = (self.name, 0), ""
        offset, end = (self.client.run(offsets.list_offsets([key], each))[key].offset for each in (-2, -1))
        while offset < end:
            for batch, _ in self.client.run(reading.fetch_marked(key, offset, 1 << 20)).batches():
                found += "" if batch.is_control else "".join(each.key.decode() for each in iter_records(batch))
                offset = batch.next_offset
        return found

    def producers(self):
        rows = [{"name": self.name, "partition_indexes": [0]}]
        response = ask(self._wire(self.leader()), "DescribeProducers", 0, topics=rows)
        return len(response.topics[0].partitions[0].active_producers)

    # Transactions

    def init_producer(self, timeout=DEADLINE):
        values = {"transactional_id": self.name, "transaction_timeout_ms": self.ms(timeout)}
        response = accepted(self._wire(self.coordinator(1)), "InitProducerId", 4, **values)
        return {"producer_id": response.producer_id, "producer_epoch": response.producer_epoch}

    def begin_transaction(self, producer, *keys):
        values = {"transactional_id": self.name, "topics": [{"name": self.name, "partitions": [0]}], **producer}
        values = {f"v3_and_below_{name}": value for name, value in values.items()}
        ask(self._wire(self.coordinator(1)), "AddPartitionsToTxn", 3, **values)
        options = {"transactional_id": self.name, "transactional": True, "base_sequence": 0}
        assert self.produce(*keys, **options, **producer) == "NONE"

    def commit_transaction(self, producer):
        values = {"transactional_id": self.name, "committed": True, **producer}
        return errors.name_of(ask(self._wire(self.coordinator(1)), "EndTxn", 3, **values).error_code)

    def transaction(self):
        """Its state, or the name of the error code."""
        response = ask(self._wire(self.coordinator(1)), "DescribeTransactions", 0, transactional_ids=[self.name])
        (row,) = response.transaction_states
        return errors.name_of(row.error_code) if row.error_code else row.transaction_state

    # Groups

    def members(self):
        with _unless_no_group():
            return len(self.client.run(groups.describe_group(self.name)).members)
        return 0

    def commit(self, member=None):
        identity = () if member is None else (member.id, member.epoch)
        self.client.run(groups.commit_offsets(self.name, {(self.name, 0): 1}, *identity))

    def has_offset(self):
        with _unless_no_group():
            return bool(self.client.run(groups.committed_offsets(self.name)))
        return False


@contextlib.contextmanager
def _unless_no_group():
    try:
        yield
    except KafkaError as error:
        assert error.code == errors.GROUP_ID_NOT_FOUND


def request_of(api, version, **values):
    return fit(message_class(f"{api}Request"), version, **values)


def ask(wire, api, version, **values):
    return wire.ask(request_of(api, version, **values), version, message_class(f"{api}Response"))


def accepted(wire, api, version, **values):
    """The response once the coordinator is ready."""
    responses = []

    def is_ready():
        responses.append(ask(wire, api, version, **values))
        return responses[-1].error_code not in _AGAIN

    wait_until(is_ready)
    assert responses[-1].error_code in (errors.NONE, errors.MEMBER_ID_REQUIRED), responses[-1]
    return responses[-1]


class Classic:
    """A member on a connection of its own. `begin_join` and `end_join` make it one."""

    def __init__(self, world, session=DEADLINE, rebalance=3 * DEADLINE, version=5):
        """In version 3 it gets its id when it has joined."""
        self._version = version
        self.world, self.wire, self.id, self.epoch = world, world.connect(world.coordinator()), "", -1
        self._timeouts = {"session_timeout_ms": world.ms(session), "rebalance_timeout_ms": world.ms(rebalance)}
        if version > 3:
            self.id = accepted(self.wire, "JoinGroup", version, **self._joining()).member_id
        else:
            wait_until(lambda: self.beat() == "UNKNOWN_MEMBER_ID")  # the coordinator is ready

    def _joining(self):
        name = self.world.name.encode()
        subscription = b"\0\0\0\0\0\1" + len(name).to_bytes(2) + name + b"\xff" * 4
        protocol = {"protocol_type": "consumer", "protocols": [{"name": "range", "metadata": subscription}]}
        return {"group_id": self.world.name, "member_id": self.id, **protocol, **self._timeouts}

    def begin_join(self):
        self._sent = self.wire.send(request_of("JoinGroup", self._version, **self._joining()), self._version)

    def end_join(self):
        response = self.wire.receive(message_class("JoinGroupResponse"), self._version, self._sent)
        assert not response.error_code, response
        self.id, self.epoch = response.member_id, response.generation_id

    def sync(self):
        return errors.name_of(ask(self.wire, "SyncGroup", 3, **self._identity(), assignments=[]).error_code)

    def _identity(self):
        return {"group_id": self.world.name, "member_id": self.id, "generation_id": self.epoch}

    def beat(self):
        return errors.name_of(ask(self.wire, "Heartbeat", 3, **self._identity()).error_code)


class HeartbeatMember:
    """A member of a consumer, share or streams group, on a connection of its own."""

    def __init__(self, world, kind, **more):
        self.world, self.wire, self.id = world, world.connect(world.coordinator()), uuid.uuid4().hex
        self._api, self._version = f"{kind.title()}GroupHeartbeat", int(kind != "streams")
        self._more = more
        joining = {"subscribed_topic_names": [world.name]}
        if kind == "consumer":
            joining |= {"rebalance_timeout_ms": world.ms(10 * OFFSETS), "topic_partitions": []}
        elif kind == "streams":
            empty = ("source_topic_regex", "state_changelog_topics", "repartition_sink_topics")
            part = {name: [] for name in (*empty, "repartition_source_topics", "copartition_groups")}
            parts = [{"subtopology_id": "0", "source_topics": [world.name], **part}]
            joining = {name: [] for name in ("active_tasks", "standby_tasks", "warmup_tasks", "client_tags")}
            joining |= {"rebalance_timeout_ms": world.ms(10 * OFFSETS), "process_id": self.id}
            joining |= {"topology": {"epoch": 0, "subtopologies": parts}}
            self._more = {"endpoint_information_epoch": -1}
        self.epoch = accepted(self.wire, self._api, self._version, **self._identity(0), **joining).member_epoch

    def _identity(self, epoch):
        return {"group_id": self.world.name, "member_id": self.id, "member_epoch": epoch, **self._more}

    def beat(self, epoch=None):
        response = ask(self.wire, self._api, self._version, **self._identity(epoch or self.epoch))
        self.epoch = self.epoch if response.error_code else response.member_epoch
        return errors.name_of(response.error_code)


def join(world, kind, count):
    """The members of a new group. Their sessions begin now."""
    if kind != "classic":
        members = [HeartbeatMember(world, kind) for _ in range(count)]
    else:
        members = [Classic(world, version=3) for _ in range(count)]  # a group with only a pending id may expire
        for number, member in enumerate(members, 1):
            member.begin_join()
            wait_until(lambda: world.members() == number)  # noqa: B023
            for earlier in members[: number - 1]:
                earlier.begin_join()
            for joining in members[:number]:
                joining.end_join()
        assert [member.sync() for member in members] == ["NONE"] * count
    assert [member.beat() for member in members] == ["NONE"] * count
    return members


def _session(kind):
    def run(world):
        world.create_topic()
        live, dead = join(world, kind, 2)
        world.begin()
        dead.wire.close()
        world.alive.append(live)
        return [*world.around(world.members), live.beat()]

    return run


for _kind in KINDS:
    _next_beat = "REBALANCE_IN_PROGRESS" if _kind == "classic" else "NONE"
    scenario(2, 1, _next_beat, name=f"session_in_{_kind}_group")(_session(_kind))


@scenario("Ongoing", "CompleteAbort", "PRODUCER_FENCED")
def transaction_timeout(world):
    world.create_topic()
    producer = world.init_producer()
    world.begin_transaction(producer, "a")
    world.begin()
    return [*world.around(world.transaction), world.commit_transaction(producer)]


@scenario("Empty", "TRANSACTIONAL_ID_NOT_FOUND")
def transactional_id(world):
    world.init_producer()
    world.begin()
    return world.around(world.transaction)


@scenario("CompleteAbort", "TRANSACTIONAL_ID_NOT_FOUND")
def transactional_id_after_a_timeout(world):
    world.create_topic()
    world.begin_transaction(world.init_producer(5), "a")
    world.begin()
    return world.around(world.transaction, 5 + BEFORE, 5 + AFTER)


@scenario("ab", "", "c", "")
def retention(world):
    """The later record has an earlier timestamp than the first two, unless real time passes."""
    world.create_topic(retention_ms=world.ms())
    world.produce("a", "b")
    world.begin()
    seen = world.around(world.keys)
    world.produce("c", age=5)
    return seen + world.around(world.keys, AFTER + BEFORE - 5, 2 * AFTER - 5)


@scenario("ab", "")
def retention_counts_from_the_newest_record_of_a_segment(world):
    world.create_topic(retention_ms=world.ms())
    world.produce("a")
    world.begin()
    world.at(5)
    world.produce("b")
    return world.around(world.keys, 5 + BEFORE, 5 + AFTER)


def _compacted(world, **config):
    world.create_topic(**{"cleanup_policy": "compact", "min_cleanable_dirty_ratio": 0.01, **config})


@scenario("aab", "abc")
def segment_ms(world):
    """Only a segment that has been rolled is compacted."""
    _compacted(world, segment_ms=world.ms())
    world.produce("a", "a")
    world.begin()
    seen = []
    for units, key in ((BEFORE, "b"), (AFTER, "c")):
        world.at(units)
        world.produce(key)
        world.at(units + 2)
        seen.append(world.keys())
    return seen


def _roll(world, key):
    """With a `segment.ms` of 1."""
    ended_ms = time.time_ns() // 1_000_000 + 2
    wait_until(lambda: time.time_ns() // 1_000_000 > ended_ms)
    world.produce(key)


@scenario("abc", "bcd")
def tombstone(world):
    """The first pass starts its retention, and the first one after that removes it."""
    _compacted(world, segment_ms=1, delete_retention_ms=world.ms())
    world.produce("a", value=None)
    _roll(world, "b")
    world.begin()
    seen = []
    for units, key in ((BEFORE, "c"), (AFTER + 1, "d")):
        world.at(units)
        _roll(world, key)
        world.at(units + 2)
        seen.append(world.keys())
    return seen


@scenario("aab", "ab")
def min_compaction_lag(world):
    _compacted(world, segment_ms=1, min_compaction_lag_ms=world.ms())
    world.produce("a", "a")
    _roll(world, "b")
    world.begin()
    return world.around(world.keys)


@scenario("aab", "ab")
def max_compaction_lag(world):
    _compacted(world, segment_ms=1, max_compaction_lag_ms=world.ms(), min_cleanable_dirty_ratio=1)
    world.produce("a", "a")
    _roll(world, "b")
    world.begin()
    return world.around(world.keys)


@scenario("abc", "bcd")
def tombstone_after_the_compaction_lag(world):
    _compacted(world, segment_ms=1, delete_retention_ms=world.ms(), min_compaction_lag_ms=world.ms(2))
    world.produce("a", value=None)
    _roll(world, "b")
    world.begin()
    seen = []
    for units, key in ((2 + BEFORE, "c"), (3 + AFTER, "d")):
        world.at(units)
        _roll(world, key)
        world.at(units + 1.5)
        seen.append(world.keys())
    return seen


@scenario(True, False)
def offset_without_members(world):
    world.create_topic()
    world.commit()
    world.begin()
    return world.around(world.has_offset, OFFSETS - 2, OFFSETS + 2)


@scenario(True, False)
def offset_after_the_last_session(world):
    world.create_topic()
    (member,) = join(world, "classic", 1)
    world.commit(member)
    world.begin()
    member.wire.close()
    return world.around(world.has_offset, OFFSETS + BEFORE, OFFSETS + AFTER)


@scenario(True, True)
def offset_of_a_live_member(world):
    world.create_topic()
    world.alive += join(world, "classic", 1)
    world.commit(world.alive[0])
    world.begin()
    return world.around(world.has_offset, OFFSETS - 2, OFFSETS + 2)


@scenario((1, "OUT_OF_ORDER_SEQUENCE_NUMBER"), (0, "NONE"))
def producer_id(world):
    world.create_topic()
    producer = {"producer_id": 1 << 40, "producer_epoch": 0}
    world.produce("a", **producer, base_sequence=0)
    world.begin()
    return world.around(lambda: (world.producers(), world.produce("b", **producer, base_sequence=5)))


class Sharing:
    """A member of a share group with its session."""

    def __init__(self, world):
        self.world, self.member = world, HeartbeatMember(world, "share")
        self._wire, self._epoch = world.connect(world.leader()), 0
        self._topic_id = world.client.metadata([world.name]).topics[0].topic_id
        world.alive.append(self.member)

    def acquire(self):
        """The delivery count of the records that it gets; 0 for none, and None for an error."""
        rows = [{"topic_id": self._topic_id, "partitions": [{"partition_index": 0, "acknowledgement_batches": []}]}]
        values = {"group_id": self.world.name, "member_id": self.member.id, "share_session_epoch": self._epoch}
        values |= {"max_wait_ms": 50, "min_bytes": 1, "max_records": 10, "batch_size": 10, "forgotten_topics_data": []}
        response = ask(self._wire, "ShareFetch", 1, topics=rows, **values)
        assert not response.error_code, response
        self._epoch += 1
        parts = [part for row in response.responses for part in row.partitions]
        assert all(list(batches(part.records)) for part in parts if part.acquired_records)
        return max((each.delivery_count for part in parts for each in part.acquired_records), default=0)


@scenario(0, 2)
def share_lock(world):
    world.create_topic()
    first, second = Sharing(world), Sharing(world)

    def has_a_record():
        first.member.beat(), second.member.beat()
        if first.acquire():
            return True
        world.produce("a")
        return bool(first.acquire())

    wait_until(has_a_record)
    world.begin()
    return world.around(second.acquire)
