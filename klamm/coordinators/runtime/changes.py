"""Collects the records and timers of one command."""

from __future__ import annotations

from collections.abc import Hashable, Iterable
from itertools import repeat
from typing import Any, TypeVar

from klamm.coordinators.runtime.coordinator_record import Entry
from klamm.log.state_machine import CancelTimer, Command, Decision, KeyedCommand, SetTimer
from klamm.runtime.reply import Reply

R = TypeVar("R")

_new = tuple.__new__  # takes a third of the time of the constructor


class Changes(Decision[Any, Entry]):
    """The records to append and the timers to set for one command.

    Each command creates a `Changes`, passes it to the methods that it calls, and turns it into a `Decision` with
    `decide`. By default, a timer is set even if the append fails, because the command has already changed in-memory
    state. If a timer belongs to persisted state, pass `if_appended=True`, so that it is set only if the append
    succeeds.
    """

    __slots__ = ()

    def __init__(self, is_atomic: bool = True) -> None:
        self.records: list[Entry] = []
        self.timers: list[SetTimer | CancelTimer] = []
        self.lasting_timers: list[SetTimer | CancelTimer] = []
        self.settled = None
        self.is_atomic = is_atomic

    def set_timer(
        self, key: Hashable, delay_ms: float, command: Command | KeyedCommand, *, if_appended: bool = False
    ) -> None:
        (self.timers if if_appended else self.lasting_timers).append(_new(SetTimer, (key, delay_ms, command)))

    def set_timers(self, timers: Iterable[tuple[Hashable, float, Command | KeyedCommand]]) -> None:
        """Call `set_timer` for each (key, delay, command), but without a Python loop."""
        self.lasting_timers += map(_new, repeat(SetTimer), timers)

    def cancel_timer(self, key: Hashable, *, if_appended: bool = False) -> None:
        (self.timers if if_appended else self.lasting_timers).append(CancelTimer(key))

    def decide(self, response: R | Reply[R]) -> Decision[R, Entry]:
        self.response = response
        return self
