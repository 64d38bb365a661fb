"""The timer that runs full collections, and `without_frames`."""

import gc
import subprocess
import sys
import weakref

import pytest

from klamm.kproto.errors import KafkaError
from klamm.system import collector


class Cycle:
    def __init__(self):
        self.me = self


def test_the_timer_frees_a_cycle_that_has_become_old():
    timers, cycle = [], Cycle()
    gc.collect()
    alive = weakref.ref(cycle)
    del cycle
    collector.collect_periodically(lambda *timer: timers.append(timer))
    assert timers[0][0] == 60
    timers[0][1]()
    assert (alive(), len(timers)) == (None, 2)


@pytest.mark.parametrize(
    ("took_s", "found", "period_s"), [(0.001, 0, 60), (0.05, 0, 500), (2, 0, 3600), (2, 100_000, 60)]
)
def test_a_slow_collection_is_repeated_soon_only_if_it_found_garbage(monkeypatch, took_s, found, period_s):
    timers = []
    collector.collect_periodically(lambda *timer: timers.append(timer))
    with monkeypatch.context() as patch:
        patch.setattr(collector.time, "thread_time", iter([0, took_s]).__next__)
        patch.setattr(gc, "collect", lambda: found)
        timers[0][1]()
    assert timers[1][0] == period_s


def test_a_shared_process_frees_cycles_though_no_cluster_stops():
    program = """
import gc, io, threading, weakref
from klamm.system import collector
collector.PERIOD_MIN_S = collector._PERIOD_MAX_S = 0.01
from klamm.testing.embedding import shared
def lines():
    for _ in range(2):
        cycle, freed = type("Cycle", (), {}), threading.Event()
        alive = weakref.ref(cycle, lambda _: freed.set())
        del cycle
        print(freed.wait(20))
    yield b""
shared._warm_up = gc.disable
shared.serve(lines(), io.StringIO())
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert done.stdout.split() == ["True", "True"], done.stderr


@pytest.mark.parametrize(("error", "is_bug"), [(KafkaError(3), False), (OSError(), False), (KeyError(), True)])
def test_only_a_bug_keeps_its_traceback(error, is_bug):
    with pytest.raises(type(error)):
        raise error
    assert (collector.without_frames(error).__traceback__ is not None) == is_bug
