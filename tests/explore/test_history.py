"""A search reads the timeline's typed entries, so a text that resembles one of klamm's does not mislead it."""

import pytest

from klamm.control.errors import TIMED_OUT
from klamm.control.timeline import Event
from klamm.explore.history import add_event, timeline_of
from klamm.testing import Cluster


def test_only_a_timeout_and_an_event_count_as_such(monkeypatch):
    monkeypatch.setattr("klamm.testing.hook.prefers_child", True)  # so that the entries must be pickled
    with Cluster(topics=["t"]) as cluster:
        cluster.note("klamm kills the application, which has timed out after 1 s")
        add_event(cluster, Event.SIGNALLED, "bang")
        with pytest.raises(TimeoutError):
            cluster.wait(topic="t", records=1, timeout=0)
        with pytest.raises(TimeoutError):
            cluster.records("t", where=lambda record: True, timeout=0)
        entries = timeline_of(cluster)
        assert [each.text for each in entries] == [row["text"] for row in cluster.report(timeout=0)["timeline"]]
    assert [(each.event, each.status) for each in entries] == [
        (None, None),
        (Event.SIGNALLED, None),
        (None, TIMED_OUT),
        (None, TIMED_OUT),
    ]
