"""The input that a test writes. A fault can insert records before it, or write it in another way."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from klamm.explore.feed import Feed
from klamm.explore.names import topics_in_order
from klamm.explore.under_pytest.observing import ObserverInTest, input_count, observe_test

if TYPE_CHECKING:
    from klamm.explore.under_pytest.first_run import Follower, Script

_FIELDS: Final = ("key", "headers", "partition", "timestamp", "key_schema", "value_schema")
"""The arguments of `produce` that apply to each of its records."""


class FeedInTest(Feed):
    def __init__(self, observer: ObserverInTest, script: Script, test: Follower) -> None:
        super().__init__(observer)
        self._lock = observer.lock
        self._script = script
        self._test = test
        self.insertions: dict[str, Callable[[], object]] = {}
        """What to write just before the test writes to a topic."""
        self.is_test_waiting = False
        """Whether the test has done its part, and waits for the search."""
        self.own_inputs: set[str] = set()
        """The topics that the test function has written in a way that klamm can replace."""

    def before_produce(self, arguments: dict[str, Any]) -> None:
        """Handle the test's call of `produce`. If a fault writes the records instead, remove them from `arguments`."""
        with self._lock:
            self._learn_names(arguments["topic"])
            topic = self._observer.names.stable(arguments["topic"])
            if topic in self.insertions:
                self.insertions.pop(topic)()
            if arguments.get("transaction") or arguments.get("gap") or not arguments.get("serialize", True):
                return
            self.own_inputs.add(topic)
            if topic in self.writers and (records := _records_of(arguments)):
                self.writers[topic](records)
                arguments.update(value=None, values=None, records=[])

    def _learn_names(self, *new: str) -> None:
        observer = self._observer
        if observer.behaviour.naming.changing:
            observer.names.add([*topics_in_order(observer.cluster), *new])

    def is_complete(self) -> bool:
        observer = self._observer
        with self._lock:
            self._learn_names()
            behaviour = observer.behaviour if observer.behaviour.is_known else observe_test(observer.cluster)
            return input_count(observer.cluster, map(observer.actual, behaviour.inputs)) >= self._script.input_count

    @property
    def has_test_done_its_part(self) -> bool:
        """Whether the test has written all input, and will not start an application again."""
        return self._test.starts >= self._script.starts and self.is_complete()

    @property
    def is_delivered(self) -> bool:
        return self.has_test_done_its_part if self._observer.behaviour.is_known else self.is_test_waiting


def _records_of(arguments: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the records of a call of `produce`."""
    records = arguments.get("records")
    values = arguments.get("values")
    if records is None:
        records = [{"value": each} for each in ([arguments.get("value")] if values is None else values)]
    defaults = {name: arguments[name] for name in _FIELDS if arguments.get(name) is not None}
    return [defaults | dict(each) for each in records]
