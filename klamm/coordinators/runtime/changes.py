"""Collects the records and timers of one command."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import Any, TypeVar

from klamm.coordinators.runtime.coordinator_record import Entry
from klamm.log.machine import CancelTimer, Command, Decision, KeyedCommand, SetTimer
from klamm.runtime.reply import Reply

R = TypeVar("R")


class Changes:
    """Records to append and timers to set, in order. Each command creates one and passes it to the methods it calls.

    `settled` and `is_atomic` are those of the `Decision`. Timers are set even if the log refuses the records, as state
    in memory has changed already. Those that belong to the state in the log are only set `if_appended`.
    """

    __slots__ = ("is_atomic", "lasting_timers", "records", "settled", "timers")

    def __init__(self, is_atomic: bool = True) -> None:
        self.records: list[Entry] = []
        self.timers: list[SetTimer | CancelTimer] = []
        self.lasting_timers: list[SetTimer | CancelTimer] = []
        self.settled: Callable[[int], Decision[Any, Entry] | None] | None = None
        self.is_atomic = is_atomic

    def set_timer(
        self, key: Hashable, delay_ms: float, command: Command | KeyedCommand, *, if_appended: bool = False
    ) -> None:
        (self.timers if if_appended else self.lasting_timers).append(SetTimer(key, delay_ms, command))

    def cancel_timer(self, key: Hashable, *, if_appended: bool = False) -> None:
        (self.timers if if_appended else self.lasting_timers).append(CancelTimer(key))

    def decide(self, response: R | Reply[R]) -> Decision[R, Entry]:
        return Decision(response, self.records, self.timers, self.settled, self.is_atomic, self.lasting_timers)
