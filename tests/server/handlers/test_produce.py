"""The fast path for small Produce requests gives the same response and effect as the full decoder and handler."""

from __future__ import annotations

from collections.abc import Generator
from typing import Any

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.frame import SCRATCH_BYTES
from klamm.kproto.messages.produce import ProduceRequest, ProduceResponse
from klamm.kproto.request import RequestContext
from klamm.log.log_config import LogConfig
from klamm.log.partition.partition_log import LARGE_WRITE_BYTES
from klamm.runtime.io_thread import InlineIo
from klamm.runtime.reply import Reply
from klamm.runtime.runtime import Runtime
from klamm.runtime.steps import run_to_completion
from klamm.server.handlers import produce
from klamm.server.replication.partition import Partition
from tests.log.conftest import LogHarness

TOPIC_ID = b"t" * 16
OTHER_ID = b"o" * 16
NAMES = ["t", "ß" * 40, "n" * 126, "n" * 127]
Asked = ProduceRequest.TopicProduceData
AskedPartition = Asked.PartitionProduceData
BATCH = bytes(LogHarness().batch(3))
TRANSACTIONAL = bytes(LogHarness().batch(1, producer_id=8, producer_epoch=0, base_sequence=0, transactional=True))
BATCHES = [
    BATCH,
    bytes(LogHarness().batch(1, producer_id=7, producer_epoch=0, base_sequence=0)),
    bytes(LogHarness().batch(1, producer_id=7, producer_epoch=0, base_sequence=5)),
    bytes(LogHarness().batch(1, size=20_000)),
    bytes(LogHarness().batch(1, size=300_000)),
    bytes(LogHarness().batch(1, timestamp=1 << 60)),
    TRANSACTIONAL,
    bytes(LogHarness().batch(1, producer_id=9, producer_epoch=0, base_sequence=0, transactional=True)),
    BATCH[:-1] + b"?",
    BATCH[:30],
    BATCH + BATCH,
    b"",
    None,
]


class Replicas:
    """One partition, 0, which is found under every name of NAMES and one id."""

    def __init__(self, harness: LogHarness) -> None:
        self.partition = Partition("t", TOPIC_ID, 0, harness.open(), 1, 4, [1], lambda _: None)
        self.partition.log.configure(LogConfig({"max.message.bytes": 400_000}))

    def read_done(self) -> None:
        pass

    def led(self, *, by_id: bool) -> dict[tuple[Any, int], Partition]:
        return {(topic, 0): self.partition for topic in ([TOPIC_ID] if by_id else NAMES)}

    def get(self, topic: str, index: int) -> Partition:
        if index or topic not in NAMES:
            raise KafkaError(3)
        return self.partition

    def by_id(self, topic_id: bytes, index: int) -> Partition:
        if index or topic_id != TOPIC_ID:
            raise KafkaError(100)
        return self.partition


class Served:
    """One broker, with its responses and the contents of its log."""

    def __init__(self, by_hand: bool) -> None:
        harness = LogHarness()
        ports = {
            "replicas": Replicas(harness),
            "clock": harness.clock,
            "kafka_clock": harness.clock,
            "runtime": Runtime(harness.clock, new_io=lambda *_: InlineIo()),
            "verification": self,
        }
        self.verified: list[tuple[str, Any]] = []
        self.broker: Any = type("Broker", (), ports)()
        self._by_hand = by_hand

    def produce(self, partition: Partition, transactional_id: str, operation: Any, batch: memoryview, acks: int) -> Any:
        """Stand in for `TransactionVerification`, which accepts every transaction."""
        self.verified.append((transactional_id, operation))
        partition.log.producers.must_verify = False
        return partition.produce(batch, self.broker.clock.time_ms(), acks, self.broker.runtime)

    def verify_now(self, transactional_id: str, operation: Any, writes: list[Any]) -> bool:
        self.verified += [(transactional_id, producer) for _, producer in writes]
        return False

    def send(self, frame: bytes, version: int, body_at: int) -> bytes | str | None:
        """Return the response body, or the error that closes the connection, or None if the fast path declines."""
        context = RequestContext(0, version, "me", "", "PLAINTEXT", 1)
        view = memoryview(bytearray(frame))
        try:
            if self._by_hand:
                small = produce.read_small(view, body_at, version)
                if small is None:
                    return None
                response: Any = produce.handle_small(self.broker, context, small)
            else:
                request, _ = ProduceRequest.decode_from(view, body_at, version)
                response = produce.handle(self.broker, context, request)
                if isinstance(response, Generator):
                    response = run_to_completion(response)
            if isinstance(response, Reply):
                resolved: list[Any] = []
                response.then(resolved.append)
                if isinstance(response := resolved[0], Exception):
                    raise response
        except ProtocolError as closed:
            return type(closed).__name__
        return response.encode(version) if isinstance(response, ProduceResponse) else response or b""

    @property
    def log(self) -> bytes:
        log = self.broker.replicas.partition.log
        return bytes(log.read(0, 1 << 30, max_offset=log.log_end_offset).data)


batches = st.sampled_from(range(len(BATCHES))).map(lambda at: BATCHES[at])
partitions = st.builds(AskedPartition, index=st.sampled_from([0, 0, 0, 1]), records=batches)


@st.composite
def requests(draw: st.DrawFn) -> ProduceRequest:
    return ProduceRequest(
        transactional_id=draw(st.sampled_from([None, None, None, "x"])),
        acks=draw(st.sampled_from([-1, -1, 1, 0, 2])),
        timeout_ms=draw(st.integers(0, 1 << 31 - 1)),
        topic_data=[
            Asked(
                name=draw(st.sampled_from([*NAMES, "unknown"])),
                topic_id=draw(st.sampled_from([TOPIC_ID, TOPIC_ID, OTHER_ID])),
                partition_data=draw(st.lists(partitions, min_size=draw(st.sampled_from([0, 1, 1])), max_size=2)),
            )
            for _ in range(draw(st.sampled_from([0, 1, 1, 1, 2])))
        ],
        unknown_tagged_fields=draw(st.sampled_from([None, None, [(9, b"tagged")]])),
    )


def encoded(request: ProduceRequest, version: int) -> bytes:
    if version < 9:
        request.unknown_tagged_fields = None
    for topic in request.topic_data:
        if version >= 13:
            topic.name = ""
        else:
            topic.topic_id = bytes(16)
    return request.encode(version)


def plain(name: str, records: bytes | None, acks: int = -1) -> ProduceRequest:
    return ProduceRequest(
        transactional_id=None,
        acks=acks,
        timeout_ms=1,
        topic_data=[Asked(name=name, topic_id=TOPIC_ID, partition_data=[AskedPartition(index=0, records=records)])],
    )


@pytest.mark.parametrize("version", [3, 5, 7, 8, 9, 10, 13])
@given(st.lists(requests(), min_size=1, max_size=3), st.integers(0, 40))
@example([plain(name, records) for name in NAMES for records in BATCHES], 0)
@pytest.mark.slow
def test_by_hand_and_handled(version: int, found: list[ProduceRequest], body_at: int) -> None:
    by_hand, handled = Served(True), Served(False)
    for request in found:
        frame = bytes(body_at) + encoded(request, version)
        before = by_hand.log
        answer = by_hand.send(frame, version, body_at)
        if answer is None:
            assert by_hand.log == before
            continue
        assert answer == handled.send(frame, version, body_at)
        assert (by_hand.log, by_hand.verified) == (handled.log, handled.verified)


@pytest.mark.parametrize("version", range(3, 14))
@pytest.mark.parametrize("acks", [-1, 1])
def test_the_common_form_is_served_by_hand(version: int, acks: int) -> None:
    for records in [*BATCHES[:6], BATCHES[8]]:
        assert isinstance(Served(True).send(encoded(plain("t", records, acks), version), version, 0), bytes)


@pytest.mark.parametrize("version", range(3, 14))
@pytest.mark.parametrize("transactional_id", ["", "x", "ß" * 63])
def test_a_transactional_request_is_served_by_hand(version: int, transactional_id: str) -> None:
    request, by_hand, handled = plain("t", TRANSACTIONAL), Served(True), Served(False)
    request.transactional_id = transactional_id
    assert by_hand.send(encoded(request, version), version, 0) == handled.send(encoded(request, version), version, 0)
    assert by_hand.verified == handled.verified != []
    for other in (BATCH, BATCHES[7]):  # not transactional, and of another producer
        request.topic_data[0].partition_data[1:] = [AskedPartition(index=1, records=other)]
        assert by_hand.send(encoded(request, version), version, 0) is None


@pytest.mark.parametrize("version", range(3, 14))
def test_a_cut_or_lengthened_frame_is_not(version: int) -> None:
    whole = encoded(plain("t", BATCH), version)
    served = Served(True)
    for size in range(len(whole)):
        assert served.send(whole[:size], version, 0) is None
    assert served.send(whole + b"\0", version, 0) is None
    assert served.log == b""


def test_the_log_is_done_with_what_stands_in_the_scratch_buffer() -> None:
    """Larger batches are written later, from their own buffer."""
    assert SCRATCH_BYTES <= LARGE_WRITE_BYTES
