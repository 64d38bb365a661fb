"""A wait that times out names an application that has ended by itself."""

import threading

import pytest

from klamm.testing import Cluster, ControlTimeoutError

ENDED = "note that the application billing has ended without an error"


@pytest.fixture(scope="module")
def cluster():
    with Cluster(topics=["t"]) as cluster:
        yield cluster


def billing():
    pass


def timeout_of(cluster, name="wait", **arguments):
    with pytest.raises(ControlTimeoutError) as raised:
        cluster.control(name, topic="t", timeout=0, **arguments)
    return str(raised.value)


def test_each_kind_of_wait_names_it_until_the_test_stops_it(cluster):
    with cluster.run(billing) as application:
        application.wait()
        assert timeout_of(cluster).endswith(ENDED)
        assert timeout_of(cluster, "records", count=1).endswith(ENDED)
        assert timeout_of(cluster, "records", where=lambda record: True).endswith(ENDED)
    assert "has ended" not in timeout_of(cluster)


def test_an_application_that_the_test_has_stopped_is_not_named(cluster):
    done = threading.Event()
    cluster.run(done.wait, stop=done.set).stop()
    assert "has ended" not in timeout_of(cluster)


@pytest.mark.parametrize("ending", ["restart", "reset", "restore"])
def test_the_notes_of_another_language(cluster, ending):
    snapshot = cluster.snapshot()
    cluster.note("the application billing has ended without an error", has_ended=True)
    cluster.note("the application shipping starts")
    assert timeout_of(cluster).endswith(ENDED)
    if ending == "restart":
        cluster.note("the application billing starts")
    else:
        cluster.reset() if ending == "reset" else cluster.restore(snapshot)
    assert "has ended" not in timeout_of(cluster)


def test_an_application_that_is_stopped_as_at_the_end_of_its_test_is_not_named(cluster):
    application = cluster.run(billing)
    application.wait()
    assert timeout_of(cluster).endswith(ENDED)
    application.close()
    assert "has ended" not in timeout_of(cluster)
