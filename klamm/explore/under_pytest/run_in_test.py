"""A run whose input and application come from a test. The search calls it on its own thread, while the test runs."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from klamm.explore.run import Run
from klamm.explore.under_pytest.applications import ApplicationsInTest
from klamm.explore.under_pytest.feed_in_test import FeedInTest
from klamm.explore.under_pytest.observing import ObserverInTest, observe_test
from klamm.testing import ClusterError

if TYPE_CHECKING:
    from klamm.explore.behaviour import Behaviour
    from klamm.explore.options import Options
    from klamm.explore.under_pytest.first_run import Follower, Script


class RunInTest(Run):
    """One repetition of the test that `test` follows."""

    observer: ObserverInTest
    feed: FeedInTest
    processes: ApplicationsInTest

    def __init__(self, options: Options, behaviour: Behaviour, script: Script, test: Follower) -> None:
        assert test.cluster is not None
        observer = ObserverInTest(test.cluster, options, behaviour)
        super().__init__(observer, FeedInTest(observer, script, test), ApplicationsInTest(observer, script, test))
        self._test = test
        self.has_begun = threading.Event()
        """Set when the test function may begin."""
        self.is_available = threading.Event()
        """Set unless there is an outage."""
        self.is_available.set()

    def begin(self) -> None:
        self.has_begun.set()

    def insert(self, topic: str, write: Callable[[], object]) -> bool:
        """Call `write` just before the test writes to the topic, or at once if its fixtures have done that already."""
        if self.feed.is_complete():
            self.feed.ends_with_odd_record = True
            write()
            self.begin()
            return True
        self.feed.insertions[topic] = write
        rule = self.rules.add("hold", api="Produce", topic=topic, side="request")
        self.begin()

        def has_inserted() -> bool:
            if topic in self.feed.insertions and (rule.is_hit or self.feed.is_complete()):
                self.feed.ends_with_odd_record = not rule.is_hit
                self.feed.insertions.pop(topic)()
            return topic not in self.feed.insertions

        result = self.until(has_inserted)
        rule.clear()
        return result

    @property
    def has_finished(self) -> bool:
        launches = self.processes.launches
        if self.processes.is_crash_looping:
            return False
        if not launches:  # it may be a thread of the test's own, which is still running
            return self.feed.is_test_waiting and self.observer.quiet_s >= self.observer.seen.quiet_s(self.options)
        if any(each.is_running for each in self._test.applications):
            return False
        has_returned = not any(each.is_stopping for each in launches)
        return self.feed.is_test_waiting or (has_returned and self.feed.is_delivered)

    @contextlib.contextmanager
    def outage(self) -> Iterator[None]:
        self.is_available.clear()
        try:
            with super().outage():
                yield
        finally:
            self.is_available.set()

    @contextlib.contextmanager
    def _watching(self) -> Iterator[None]:
        observer = self.observer
        with observer.lock, contextlib.suppress(ClusterError):  # the test has stopped a node, or resets the cluster
            if not self.behaviour.is_known and self.feed.is_test_waiting:
                observer.seen = self.observe()
                observer.groups.update(observer.seen.groups)
            yield

    def observe(self) -> Behaviour:
        launches = self.processes.launches
        is_batch = bool(launches) and all(each.ended.is_set() and not each.is_stopping for each in launches)
        return observe_test(self.cluster, is_batch=is_batch, ignored=self.options.ignored)
