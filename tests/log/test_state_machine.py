"""The state machine driver: delayed responses, records that the log refuses, and timers that run commands."""

from __future__ import annotations

import gc
from collections.abc import Callable, Sequence
from typing import Any

import pytest

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.log.state_machine import CancelTimer, Decision, Driver, KeyedCommand, SetTimer
from klamm.runtime.reply import Reply
from tests.clock import FakeClock


class ListLog:
    """A log that commits at once, or on `commit` when `commits` is off."""

    def __init__(self) -> None:
        self.records: list[str] = []
        self.high_watermark = 0
        self.commits = True
        self.refuse = 0
        self._callback: Callable[[int], None] = lambda _: None

    def append(self, records: Sequence[str]) -> int:
        if self.refuse:
            raise KafkaError(self.refuse)
        self.records += records
        if self.commits:
            self.commit()
        return len(self.records)

    def commit(self) -> None:
        self.high_watermark = len(self.records)
        self._callback(self.high_watermark)

    def on_commit(self, callback: Callable[[int], None]) -> None:
        self._callback = callback


class ListMachine:
    def __init__(self) -> None:
        self.applied: list[str] = []

    def apply(self, record: str) -> None:
        self.applied.append(record)


class Bench:
    def __init__(self) -> None:
        self.log, self.machine, self.clock = ListLog(), ListMachine(), FakeClock()
        self.driver: Driver[str] = Driver(self.machine, self.log, self.clock)

    def run(self, response: Any, *records: str, **fields: Any) -> Any:
        return self.driver.execute(lambda: Decision(response, records, **fields))


@pytest.fixture
async def bench() -> Bench:
    return Bench()


async def test_a_response_is_returned_at_once_if_its_records_are_committed(bench: Bench) -> None:
    assert bench.run("done", "a", "b") == "done"
    assert bench.log.records == bench.machine.applied == ["a", "b"]


async def test_responses_wait_for_the_commit_of_what_they_wrote_or_read(bench: Bench) -> None:
    bench.log.commits = False
    write = bench.run("written", "a")
    read = bench.run("read")
    assert bench.machine.applied == ["a"]
    assert not write.is_resolved and not read.is_resolved
    bench.log.commit()
    assert (write.result(), read.result()) == ("written", "read")
    assert bench.run("read again") == "read again"


async def test_each_commit_resolves_the_responses_it_covers(bench: Bench) -> None:
    bench.log.commits = False
    first = bench.run(1, "a")
    bench.log.commit()
    second = bench.run(2, "b")
    assert first.is_resolved and not second.is_resolved


async def test_a_pending_response_is_awaited_after_the_commit(bench: Bench) -> None:
    bench.log.commits = False
    later: Reply[str] = Reply()
    answer = bench.run(later, "a")
    bench.log.commit()
    assert not answer.is_resolved
    later.resolve("now")
    assert answer.result() == "now"


async def test_a_resolved_response_is_returned_at_once(bench: Bench) -> None:
    there: Reply[str] = Reply()
    there.resolve("now")
    assert bench.run(there) == "now"


async def test_settled_is_called_before_the_response(bench: Bench) -> None:
    bench.log.commits = False
    told: list[int] = []
    answer = bench.run("done", "a", settled=told.append)
    assert told == []
    bench.log.commit()
    assert told == [errors.NONE]
    assert answer.result() == "done"


async def test_settled_is_called_with_the_error_and_its_decision_is_executed(bench: Bench) -> None:
    told: list[int] = []
    bench.log.refuse = errors.NOT_COORDINATOR

    def settled(code: int) -> Decision[None, str]:
        told.append(code)
        bench.log.refuse = 0
        return Decision(None, ["instead"])

    with pytest.raises(KafkaError) as refused:
        bench.run("never", "a", settled=settled)
    assert refused.value.code == errors.NOT_COORDINATOR
    assert told == [errors.NOT_COORDINATOR]
    assert bench.machine.applied == ["instead"]


async def test_settled_never_runs_inside_another_command(bench: Bench) -> None:
    """An append may move the high watermark while its own records are not applied yet."""
    bench.log.commits = False
    seen: list[list[str]] = []
    bench.run(1, "a", settled=lambda _: seen.append(list(bench.machine.applied)))
    bench.log.commits = True
    assert bench.run(2, "b") == 2
    assert seen == [["a", "b"]]


async def test_close_fails_pending_responses(bench: Bench) -> None:
    bench.log.commits = False
    plain = bench.run("done", "a")
    mapped = bench.driver.execute(lambda: Decision("done", ["b"]), lambda code: f"failed with {code}")
    bench.driver.close(errors.NOT_COORDINATOR)
    with pytest.raises(KafkaError):
        plain.result()
    assert mapped.result() == "failed with 16"  # type: ignore[union-attr]
    with pytest.raises(KafkaError):
        bench.run("more")


async def test_reads_wait_for_records_replayed_above_the_high_watermark() -> None:
    log = ListLog()
    log.records, log.commits = ["old"], False
    driver: Driver[str] = Driver(ListMachine(), log, FakeClock(), end_offset=1)
    read = driver.execute(lambda: Decision("read"))
    assert isinstance(read, Reply)
    log.commit()
    assert read.result() == "read"


async def test_timers_are_commands(bench: Bench) -> None:
    def tick() -> Decision[None, str]:
        return Decision(None, ["tick"], [SetTimer("t", 10, tick)])

    bench.run(None, timers=[SetTimer("t", 10, tick), SetTimer("u", 5, lambda: Decision(None, ["u"]))])
    bench.clock.advance(25)
    assert bench.machine.applied == ["u", "tick", "tick"]
    bench.run(None, timers=[CancelTimer("t"), CancelTimer("never set")])
    bench.clock.advance(100)
    assert bench.machine.applied == ["u", "tick", "tick"]


async def test_a_timer_replaces_one_with_the_same_key(bench: Bench) -> None:
    bench.run(None, timers=[SetTimer("t", 10, lambda: Decision(None, ["early"]))])
    bench.run(None, timers=[SetTimer("t", 20, lambda: Decision(None, ["late"]))])
    bench.clock.advance(15)
    assert bench.machine.applied == []
    bench.clock.advance(5)
    assert bench.machine.applied == ["late"]


async def test_a_timed_command_that_fails_is_logged(bench: Bench, caplog: pytest.LogCaptureFixture) -> None:
    bench.run(None, timers=[SetTimer("t", 10, lambda: Decision(None, ["x"]))])
    bench.log.refuse = errors.NOT_COORDINATOR
    bench.clock.advance(10)
    assert "NOT_COORDINATOR" in caplog.text


async def test_close_cancels_timers(bench: Bench) -> None:
    bench.run(None, timers=[SetTimer("t", 10, lambda: Decision(None, ["x"]))])
    bench.driver.close(errors.NOT_COORDINATOR)
    assert bench.clock.pending == 0


async def test_an_error_that_is_never_read_is_not_logged(bench: Bench, caplog: pytest.LogCaptureFixture) -> None:
    bench.log.commits = False
    bench.run("dropped", "a")
    awaited = bench.run("awaited", "b")
    bench.driver.close(errors.NOT_CONTROLLER)
    gc.collect()
    assert "never retrieved" not in caplog.text
    with pytest.raises(KafkaError):
        awaited.result()


async def test_responses_time_out_in_order_and_the_records_stay() -> None:
    log, machine, clock = ListLog(), ListMachine(), FakeClock()
    log.commits = False
    driver: Driver[str] = Driver(machine, log, clock, timeout_ms=1000)
    told: list[int] = []
    waiting: list[Any] = []
    for record in "abcd":
        decision: Decision[str, str] = Decision(record, [record], settled=told.append)  # type: ignore[arg-type]
        waiting.append(driver.execute(lambda decision=decision: decision, str))
        clock.advance(300)
    assert [reply.is_resolved for reply in waiting] == [True, False, False, False]
    assert waiting[0].result() == str(errors.REQUEST_TIMED_OUT)
    clock.advance(300)
    assert [reply.is_resolved for reply in waiting] == [True, True, False, False]
    log.commit()
    assert [reply.result() for reply in waiting[2:]] == ["c", "d"]
    assert (told, machine.applied) == ([errors.NONE] * 4, ["a", "b", "c", "d"])
    later = driver.execute(lambda: Decision("e", ["e"]), str)
    clock.advance(999)
    assert not later.is_resolved  # type: ignore[union-attr]
    clock.advance(1)
    assert later.is_resolved  # type: ignore[union-attr]
    driver.close(errors.NOT_COORDINATOR)
    assert clock.pending == 0


async def test_replies_are_resolved_after_the_command(bench: Bench) -> None:
    """A response may run the next command of its client, which must not see half of a change."""
    member: Reply[str] = Reply()
    seen: list[tuple[str, list[str]]] = []
    bench.run(member).then(lambda result: seen.append((result, list(bench.machine.applied))))

    def release() -> Decision[str, str]:
        member.resolve("released")
        assert seen == []
        return Decision("done", ["a"])

    assert bench.driver.execute(release) == "done"
    assert seen == [("released", ["a"])]


async def test_replies_are_resolved_although_the_log_refuses_the_records(bench: Bench) -> None:
    member: Reply[str] = Reply()
    waiting = bench.run(member)
    bench.log.refuse = errors.NOT_COORDINATOR

    def release() -> Decision[str, str]:
        member.resolve("released")
        return Decision("never", ["a"])

    with pytest.raises(KafkaError):
        bench.driver.execute(release)
    assert waiting.result() == "released"


async def test_responses_that_run_further_commands_do_not_nest(bench: Bench) -> None:
    """One commit may resolve thousands, each of which may be followed by a command that commits at once."""
    bench.log.commits = False
    waiting = [bench.run(str(number), "a") for number in range(5000)]
    done: list[Any] = []
    for reply in waiting:
        reply.then(lambda _: done.append(bench.run("next", "b")))
    bench.log.commits = True
    bench.log.commit()
    assert done == ["next"] * 5000


async def test_two_requests_may_wait_for_one_reply(bench: Bench) -> None:
    member: Reply[str] = Reply()
    first, second = bench.run(member), bench.run(member)
    member.resolve("joined")
    assert (first.result(), second.result()) == ("joined", "joined")


async def test_only_lasting_timers_of_a_refused_command_are_set(bench: Bench) -> None:
    def ring(name: str) -> SetTimer:
        return SetTimer(name, 5, lambda: Decision(None, [name]))

    replaced: Decision[None, str] = Decision(None, (), [SetTimer("later", 5, lambda: Decision(None, ["replaced"]))])
    bench.log.refuse = errors.NOT_COORDINATOR
    with pytest.raises(KafkaError):
        bench.run(None, "x", timers=[ring("dropped")])
    with pytest.raises(KafkaError):
        bench.run(None, "x", lasting_timers=[ring("kept"), ring("later")], settled=lambda _: replaced)
    bench.log.refuse = 0
    bench.clock.advance(10)
    assert bench.machine.applied == ["kept", "replaced"]


def test_one_command_can_serve_many_timers() -> None:
    clock, fired = FakeClock(), []
    driver: Driver[str] = Driver(ListMachine(), ListLog(), clock)
    command = KeyedCommand(lambda key: Decision(fired.append(key)))
    driver.execute(lambda: Decision(None, (), [SetTimer(key, 10, command) for key in ("a", "b")]))
    clock.advance(10)
    assert fired == ["a", "b"]


@pytest.mark.parametrize("failed", [None, lambda code: f"failed with {code}"])
async def test_a_command_whose_append_closes_the_driver_fails(bench: Bench, failed: Any) -> None:
    """A controller that has stalled finds out in its next append that it must resign."""
    settled: list[int] = []

    def append(records: Sequence[str]) -> int:
        bench.driver.close(errors.NOT_CONTROLLER)
        return len(records)

    bench.log.append = append  # type: ignore[method-assign]
    timer = SetTimer("t", 10, lambda: Decision(None))
    reply = bench.driver.execute(lambda: Decision("done", ["a"], [timer], settled.append), failed)
    if failed is None:
        assert reply.error.code == errors.NOT_CONTROLLER
    else:
        assert reply.result() == f"failed with {errors.NOT_CONTROLLER}"
    bench.log.records.append("a")
    bench.log.commit()
    assert (settled, len(bench.driver.timers)) == ([], 0)
