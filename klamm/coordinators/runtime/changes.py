"""Collects the records and timers of one command."""

from __future__ import annotations

from collections.abc import Hashable
from typing import Any, TypeVar

from klamm.coordinators.runtime.coordinator_record import Entry
from klamm.log.state_machine import CancelTimer, Command, Decision, KeyedCommand, SetTimer
from klamm.runtime.reply import Reply

R = TypeVar("R")

_new = tuple.__new__  # takes a third of the time of the constructor


class Changes(Decision[Any, Entry]):
    """Records to append and timers to set, in order. Each command creates one and passes it to the methods it calls.

    With its response it becomes the decision. Timers are set even if the log refuses the records, as state in memory
    has changed already. Those that belong to the state in the log are only set `if_appended`.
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

    def cancel_timer(self, key: Hashable, *, if_appended: bool = False) -> None:
        (self.timers if if_appended else self.lasting_timers).append(CancelTimer(key))

    def decide(self, response: R | Reply[R]) -> Decision[R, Entry]:
        self.response = response
        return self
