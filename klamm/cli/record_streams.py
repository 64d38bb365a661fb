"""Streams records from standard input and to standard output, for klamm's commands and Kafka's console tools."""

from __future__ import annotations

import re
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, Protocol

from klamm.client.operation import Denied
from klamm.client.producing import cause_in, may_be_stored
from klamm.kproto.errors import KafkaError
from klamm.record_tools.number_sets import EVERY_NUMBER, NumberSet
from klamm.system.calls import SYSTEM

if TYPE_CHECKING:
    from klamm.client.blocking import Client
    from klamm.client.consumer import Consumer
    from klamm.client.producing import NewRecord, Producer, Results
    from klamm.client.reading import Consumed
    from klamm.client.share_consumer import ShareConsumer

_READ_BYTES: Final = 256 * 1024
_LINE_BYTES_MAX: Final = 512 * 1024 * 1024
"""Five times a broker's default limit for a request, because JSON and compression make a line exceed its record."""
_WAIT_MS: Final = 500


def input_chunks() -> Iterator[bytes]:
    """Iterate over standard input in chunks, each as soon as data is available."""
    stream: Any = sys.stdin.buffer
    return iter(lambda: stream.read1(_READ_BYTES), b"")


def split_lines(
    chunks: Iterable[bytes], line_end: bytes = rb"\n", bytes_max: int | None = None
) -> Iterator[list[bytes]]:
    """Split chunks into lines, and yield each chunk's completed lines. The last line needs no line end.

    A carriage return before a line end is removed too. Raises ValueError as soon as a line is too long.
    """
    bytes_max = bytes_max or _LINE_BYTES_MAX
    rest: list[bytes] = []
    rest_bytes = 0
    number = 1
    for chunk in chunks:
        rest.append(chunk)
        rest_bytes += len(chunk)
        may_end_line = b"\n" in chunk or b"\r" in chunk  # much faster than the regular expression
        if may_end_line and re.search(line_end, chunk):
            *lines, last = re.split(line_end, b"".join(rest))
            _check_length(len(lines[0]) - lines[0].endswith(b"\r"), number, bytes_max)  # the others fit into one chunk
            rest = [last]
            rest_bytes = len(last)
            number += len(lines)
            yield [line.removesuffix(b"\r") for line in lines]
        _check_length(rest_bytes - chunk.endswith(b"\r"), number, bytes_max)
    if last := b"".join(rest):
        yield [last.removesuffix(b"\r")]


def _check_length(size_bytes: int, number: int, bytes_max: int) -> None:
    if size_bytes > bytes_max:
        raise ValueError(f"line {number} is longer than the limit of {bytes_max // 2**20} MiB")


class LineProducer:
    """Produces the record that `parse(line, number)` returns for each `wanted` line, and keeps track of what is stored.

    - `count` is the number of stored records, and `offsets` has their offset range in each partition.
    - `in_doubt` has the lines that were sent, but neither confirmed nor refused.
    - While `signals` is entered, the first stop signal waits for the responses, so that no line is in doubt.
    """

    def __init__(
        self,
        client: Client,
        producer: Producer,
        parse: Callable[[bytes, int], NewRecord | None],
        wanted: NumberSet = EVERY_NUMBER,
        noun: str = "line",
    ) -> None:
        self.noun = noun
        """What messages call a line."""
        self._client, self._producer, self._parse, self._wanted = client, producer, parse, wanted
        self.count = 0
        self.offsets: dict[int, range] = {}
        self.in_doubt: list[int] = []
        self.has_sent = False
        self.signals = StopSignals(keeps_ignored=True)
        self._next_line = 1
        self._stored_later: list[int] = []
        """The lines after `_next_line` that are stored, because their partitions had no failure."""

    @property
    def remaining(self) -> NumberSet:
        """The lines that are not known to be stored."""
        return self._wanted.within(self._next_line).without(self._stored_later)

    def send(self, lines: list[bytes]) -> None:
        """Produce the next lines of the input. Do not call it again after an error.

        If `parse` raises ValueError, the earlier lines are produced first, and then the error is re-raised. Raises
        KafkaError if a record cannot be produced, and KeyboardInterrupt after a stop signal.
        """
        records: dict[int, NewRecord] = {}
        invalid = None
        end = self._next_line + len(lines)
        for number, line in enumerate(lines, self._next_line):
            try:
                if number in self._wanted and (record := self._parse(line, number)) is not None:
                    records[number] = record
            except ValueError as error:
                invalid, end = error, number
                break
        self.signals.is_deferred = True
        self.in_doubt = list(records)
        self.has_sent = self.has_sent or bool(records)
        results = self._client.run(self._producer.produce(list(records.values()), time.time_ns() // 1_000_000))
        self._settle(list(records), results, end)
        self.signals.is_deferred = False
        if invalid is not None:
            raise invalid
        if self.signals.status:
            raise KeyboardInterrupt

    def _settle(self, numbers: list[int], results: Results, end: int) -> None:
        """Count the results of the lines before `end`. Raises KafkaError for the line that has caused a failure."""
        failed: dict[int, KafkaError] = {}
        for number, result in zip(numbers, results, strict=True):
            if isinstance(result, KafkaError):
                failed[number] = result
                continue
            self.count += 1
            earlier = self.offsets.get(result.partition)
            self.offsets[result.partition] = range(earlier.start if earlier else result.offset, result.offset + 1)
            if failed:
                self._stored_later.append(number)
        self._next_line = min(failed, default=end)
        self.in_doubt = [number for number, error in failed.items() if may_be_stored(error)]
        if failed:
            index, error = cause_in(results)
            message = error.named_message if isinstance(error, Denied) else error.message
            raise KafkaError(error.code, f"{self.noun} {numbers[index]}: {message}")


class StopSignals:
    """Makes Ctrl-C and the stop signals raise KeyboardInterrupt inside a `with` block.

    While `is_deferred` is set, the first signal only sets the exit `status`, so that a write can finish.
    With `keeps_ignored`, a signal that the process ignores stays ignored, such as SIGINT in a background job.
    """

    def __init__(self, *, keeps_ignored: bool = False) -> None:
        self._keeps_ignored = keeps_ignored
        self.status = 0
        self._number: int | None = None
        self.is_deferred = False

    def __enter__(self) -> StopSignals:
        is_main = threading.current_thread() is threading.main_thread()
        numbers = [signal.SIGINT, *SYSTEM.STOP_SIGNALS] if is_main else []
        if self._keeps_ignored:
            numbers = [number for number in numbers if signal.getsignal(number) != signal.SIG_IGN]
        self._handlers = {number: signal.signal(number, self._interrupt) for number in numbers}
        return self

    def __exit__(self, *error: object) -> None:
        for number, handler in self._handlers.items():
            signal.signal(number, handler)

    def pass_on(self) -> None:
        """Give a stop signal other than Ctrl-C its usual effect, so that a parent process sees it as the cause."""
        if self._number is not None and self._number != signal.SIGINT:
            signal.raise_signal(self._number)

    def _interrupt(self, number: int, _frame: object) -> None:
        is_first = not self.status
        self.status, self._number = 128 + number, number
        if not (self.is_deferred and is_first):
            raise KeyboardInterrupt


class Chooser(Protocol):
    def __call__(self, records: list[Consumed], limit: int | None, /) -> list[Consumed]:
        """Return the records of a poll that are to be printed, and at most `limit` of them."""


def _first(records: list[Consumed], limit: int | None) -> list[Consumed]:
    return records[:limit]


class RecordPrinter:
    """Prints a consumer's records, and commits the offsets of only those records that were written to the output.

    `count` is the number of records printed so far. `has_timed_out` is set if the printer stopped for lack of records.
    """

    def __init__(self, text: Callable[[Consumed], bytes], limit: int | None, idle_s: float | None) -> None:
        """Create a printer that stops after `limit` records, or after `idle_s` seconds without a record."""
        self.count = 0
        self.has_timed_out = False
        self.text, self._limit, self._idle_s = text, limit, idle_s
        self._signals = StopSignals()

    def run(self, client: Client, consumer: Consumer | ShareConsumer, choose: Chooser = _first) -> int:
        """Print records until the consumer is done, a limit is reached or a signal arrives. Returns the exit status."""
        with self._signals:
            try:
                with suppress(KeyboardInterrupt):
                    self._print(client, consumer, choose)
            except BaseException:
                client.retry_s = 0  # the cluster may be gone, and the first error is the one to report
                with suppress(KafkaError):
                    client.run(consumer.close())
                raise
            client.run(consumer.close())
        return self._signals.status

    def _print(self, client: Client, consumer: Consumer | ShareConsumer, choose: Chooser) -> None:
        last_s = None
        while not self._signals.status and self.count != self._limit and not consumer.is_done:
            limit = None if self._limit is None else self._limit - self.count
            wait_ms = _WAIT_MS if self._idle_s is None else min(_WAIT_MS, int(self._idle_s * 1000) + 1)
            records = client.run(consumer.poll(time.monotonic() * 1000, wait_ms))
            chosen = choose(records, limit)
            if len(chosen) == limit:  # the group must not commit the rest of the poll
                consumer.put_back(records[records.index(chosen[-1]) + 1 :])
            self._signals.is_deferred = True  # the offsets of the written records must be committed
            self._write(chosen)
            consumer.mark_processed()
            self._signals.is_deferred = False
            if records or last_s is None:  # joining the group does not count as idle time
                last_s = time.monotonic()
            elif self._idle_s is not None and time.monotonic() - last_s >= self._idle_s:
                self.has_timed_out = True
                return

    def _write(self, records: list[Consumed]) -> None:
        data = bytearray()
        try:
            for consumed in records:
                data += self.text(consumed)
                self.count += 1
        finally:  # if a record cannot be formatted, still write the earlier ones
            while data:  # with PYTHONUNBUFFERED, a signal can cause a partial write
                del data[: sys.stdout.buffer.write(data)]
            sys.stdout.buffer.flush()
