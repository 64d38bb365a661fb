"""The input of a run.

It has up to three parts. The *first* part leads to the fault. The *later* part shows whether the application still
works afterwards. The *last* part follows klamm's restart. A test writes its own input, so it has only a first part.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, TypeAlias

from klamm.explore.options import ExploreError
from klamm.explore.outputs import Doubts
from klamm.testing import ControlError

if TYPE_CHECKING:
    from klamm.explore.items import Attempt
    from klamm.explore.observer import Observer

Writer: TypeAlias = Callable[[Sequence[Any]], object]
"""Writes some input records of one topic, in place of a plain `produce`."""


class Feed:
    """Writes input records. This base class has no items of `--input`, and holds nothing back."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self.writers: dict[str, Writer] = {}
        self.last_partitions: dict[str, int] = {}
        """The partition of the record that `produce` has written last, by topic."""
        self.ends_with_odd_record = False
        self.attempts: Sequence[Attempt] = ()
        """The calls of the command of `--input`."""
        self.hung_items: Sequence[str] = ()

    def produce(self, topic: str, **arguments: Any) -> str:
        """Write input records, and return their transactional id. Raises ExploreError."""
        observer = self._observer
        timeout_s = observer.options.start_timeout_s
        try:
            written = observer.cluster.produce(observer.actual(topic), timeout=timeout_s, **arguments)
        except ControlError as error:
            raise ExploreError(f"cannot write the input: {error}") from None
        observer.restart_timers()
        if written["records"]:
            self.last_partitions[topic] = written["records"][-1]["partition"]
        return written["transactional_id"]

    @property
    def has_later_part(self) -> bool:
        return False

    @property
    def has_last_part(self) -> bool:
        return False

    def write_later(self, share: float = 1) -> None:
        """Send what is left of the later part, or this share of it."""

    def reserve_for_the_fault(self) -> None:
        """Move one record of the first part to the later part, if the first part can spare it."""

    def write_for_the_fault(self) -> None:
        """Send the later part at once, except for one record that follows the fault."""

    def write_last(self) -> None:
        """Send all input that is left."""

    def hold_back(self, topic: str, count: int) -> None:
        """Divide a topic's first and later parts anew, so that the later one has `count` records."""

    @property
    def is_delivered(self) -> bool:
        """Whether all input has reached the application or its topics, except what is held back."""
        return True

    @property
    def lacks_one_item(self) -> bool:
        """Whether exactly one item is unacknowledged."""
        return False

    @property
    def is_refused(self) -> bool:
        """Whether the application fails items that it has no reason to refuse."""
        return False

    def doubts(self) -> Doubts:
        return Doubts()
