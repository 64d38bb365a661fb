"""Injects the faults in which a second instance of each service runs for a while, as in a rolling deployment."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from klamm.control.tracking.timeline import Event
from klamm.explore import instances
from klamm.explore.command_run import CommandRun
from klamm.explore.faults.at_requests import HEARTBEAT_S, STALL_MAX_S, STOPPING_S, await_hit, member_count
from klamm.explore.history import abort_transactions, add_event, now_ms, requests_of, transactional_ids
from klamm.explore.observer import STARTUP_FACTOR
from klamm.system import real_time

if TYPE_CHECKING:
    from klamm.explore.rules import Rule
    from klamm.explore.run import Run

_HAND_OVER_S: Final = 0.2
"""How long a client library gets to pass fetched records on to the application."""


class _SecondInstances:
    """A second instance of each service. The constructor starts them."""

    def __init__(self, run: CommandRun) -> None:
        self._run = run
        self._first_members = member_count(run)
        self._first_ids = transactional_ids(run.cluster)
        run.cluster.note("klamm starts a second instance")
        self._launches = [run.processes.launch(service, 2) for service in run.options.services]

    @property
    def have_ended(self) -> bool:
        return all(each.ended.is_set() for each in self._launches)

    @property
    def has_one_failed(self) -> bool:
        return any(each.ended.is_set() and each.result != 0 for each in self._launches)

    @property
    def have_joined(self) -> bool:
        return member_count(self._run) > self._first_members

    def await_start(self, has_started: Callable[[], object], timeout_s: float) -> None:
        """Wait for up to `timeout_s`. One `until` would end early, because the first instance is idle."""
        deadline_s = real_time.monotonic() + timeout_s
        while not (self.have_ended or has_started()) and real_time.monotonic() < deadline_s:
            self._run.until(has_started, _HAND_OVER_S)

    def stop(self) -> None:
        run = self._run
        if not self.have_ended:
            add_event(run.cluster, Event.SIGNALLED, "klamm sends SIGTERM to the second instance")
        for launch in self._launches:
            instances.terminate(launch)
        for launch in self._launches:
            run.processes.await_end(launch)
        # An open transaction would hide all later output.
        abort_transactions(run.cluster, transactional_ids(run.cluster) - self._first_ids)
        if self.have_joined:  # it has not left its group
            run.processes.expel()
        if self._first_members:
            run.until(lambda: member_count(run))


def add_second_member(run: Run) -> bool:
    """Let a second instance of each service take partitions while records arrive, and return them."""
    assert isinstance(run, CommandRun)
    run.begin()
    if not run.until(lambda: run.observer.has_fetched and member_count(run)):
        return False
    joining = run.rules.add("hold", api="JoinGroup", side="request")
    second = _SecondInstances(run)
    second.await_start(lambda: joining.is_hit or second.have_joined, run.options.start_timeout_s)
    if joining.is_hit:
        _rebalance_after_a_fetch(run, joining)
    else:  # the group does not use the classic protocol
        joining.clear()
        run.feed.write_later(share=0.5)
    has_joined = run.until(lambda: second.have_ended or second.have_joined) and not second.have_ended
    if has_joined:
        run.until(lambda: run.observer.quiet_s > STOPPING_S)
    second.stop()
    return has_joined


def _rebalance_after_a_fetch(run: Run, joining: Rule) -> None:
    """Release the held JoinGroup, so that the first instance hears of the rebalance just after it has got records.

    A member hears of a rebalance in the response to a heartbeat, so that heartbeat is held too.
    """
    heartbeat = run.rules.add("hold", api="Heartbeat", side="request")
    run.until(lambda: heartbeat.is_hit, HEARTBEAT_S)
    joining.clear()
    written_ms = now_ms()
    run.feed.write_later(share=0.5)
    run.until(
        lambda: any((one.response_time or 0) >= written_ms and one.delivered for one in run.observer.fetches()),
        STOPPING_S,
    )
    run.sleep(_HAND_OVER_S)
    heartbeat.clear()


def add_second_instance(run: Run) -> bool:
    """Run a second instance of each service while input arrives, and delay a write so that both can take its work.

    An outbox relay that does not lock its rows then sends a row twice, or lets a newer row overtake it.
    """
    assert isinstance(run, CommandRun)
    run.begin_with_first_part()
    known = {each.connection for each in requests_of(run.cluster, "*")}

    def has_connected() -> bool:
        return any(each.connection not in known for each in requests_of(run.cluster, "Metadata|ApiVersions"))

    second = _SecondInstances(run)
    if run.behaviour.is_member:
        second.await_start(lambda: second.have_joined, run.options.start_timeout_s)
    else:  # a producer may connect only for its first write, so its usual startup time must do
        second.await_start(has_connected, STARTUP_FACTOR * run.behaviour.startup_s + STOPPING_S)
    has_started = not second.have_ended and not second.has_one_failed
    has_met_input = has_started and _send_input_with_a_delayed_write(run)
    run.until(lambda: run.feed.is_delivered and run.observer.quiet_s > STOPPING_S)
    second.stop()
    return has_met_input


def _send_input_with_a_delayed_write(run: CommandRun) -> bool:
    """Hold the next write until another connection has written too, or for about two of the application's pauses.

    Returns False if no write has come.
    """
    if not run.behaviour.written:
        run.feed.write_for_the_fault()
        return True
    sent_ms = now_ms()

    def writer_count() -> int:
        return len({each.connection for each in requests_of(run.cluster, "Produce", since=sent_ms)})

    rule = run.rules.add("hold", api="Produce", side="request")
    run.feed.write_for_the_fault()
    is_hit = await_hit(run, lambda: rule.is_hit)
    if is_hit:
        run.until(lambda: writer_count() > 1, min(run.behaviour.quiet_s(run.options), STALL_MAX_S))
    rule.clear()
    run.observer.restart_timers()
    return is_hit
