"""Finds the reference cycles that a klamm process leaves behind.

`python -m tests.garbage ARGUMENTS` is `klamm ARGUMENTS` without automatic garbage collection. For each line on its
standard input, it collects and prints the cycles that it found. The clients are in the test's process, so their garbage
does not count.
"""

from __future__ import annotations

import gc
import json
import subprocess
import sys
import threading
import weakref
from collections import Counter
from contextlib import contextmanager
from pathlib import Path
from types import CellType, CoroutineType, FrameType, FunctionType, GeneratorType, MethodType, TracebackType

ROOT = Path(__file__).parent.parent


def _name(each):
    if isinstance(each, FunctionType | MethodType | GeneratorType | CoroutineType | type):
        return f"{type(each).__name__} {getattr(each, '__qualname__', '')}"
    return type(each).__qualname__


def _on_cycles(garbage):
    """Return the objects that are on a cycle or between two, without those that a cycle merely holds."""
    objects = {id(each): each for each in garbage}
    targets = {key: {id(other) for other in gc.get_referents(each)} & objects.keys() for key, each in objects.items()}
    sources = {key: set() for key in objects}
    for key, others in targets.items():
        for other in others:
            sources[other].add(key)
    ends = [key for key, others in targets.items() if not others]
    while ends:
        for source in sources[end := ends.pop()]:
            targets[source].discard(end)
            if not targets[source]:
                ends.append(source)
    return [objects[key] for key, others in targets.items() if others]


def _described(objects):
    """Name the objects. Of a traceback, name only the variables that lead back to its exception."""
    ids = {id(each) for each in objects}
    for each in objects:
        if isinstance(each, FrameType):
            for name in [name for name, value in each.f_locals.items() if id(value) in ids]:
                yield f"{name} in {each.f_code.co_qualname}"
        elif isinstance(each, BaseException) and each.__traceback__ is not None:
            yield f"{_name(each)} caught in {each.__traceback__.tb_frame.f_code.co_qualname}"
        elif not isinstance(each, TracebackType | CellType | tuple):
            yield _name(each)


def collect():
    """Collect the garbage, and return how many objects of each kind were on its cycles."""
    found, collector = Counter(), threading.current_thread()

    def watch(generator):  # closing a generator can break its cycle before the collector has listed it
        name = _name(generator)
        return weakref.ref(generator, lambda _: found.update([name] * (threading.current_thread() is collector)))

    watched = [watch(each) for each in gc.get_objects() if type(each) in (GeneratorType, CoroutineType)]
    found.clear()
    gc.set_debug(gc.DEBUG_SAVEALL)
    gc.collect()
    gc.set_debug(0)
    watched.clear()
    if gc.garbage:
        found.update(_described(_on_cycles(gc.garbage)))
        gc.garbage.clear()
        gc.collect()
    # Without uvloop, each closed socket is a cycle inside asyncio. The periodic collection frees it.
    return {name: count for name, count in found.items() if "_SelectorSocketTransport" not in name}


class Probed:
    """A klamm process. `ready` is the content of its ready file."""

    def __init__(self, process, ready):
        self._process, self.ready = process, ready

    def cycles(self, *, freeze=False):
        """Return the garbage since the last call, as `collect` does.

        With `freeze`, later calls skip the objects that exist now, which makes them much faster.
        """
        print("freeze" if freeze else "", file=self._process.stdin, flush=True)
        return json.loads(next(line for line in self._process.stdout if line.startswith("cycles ")).partition(" ")[2])

    def check(self, work):
        """Fail if steady `work` leaves garbage. Its first run may leave some, for example by importing a module."""
        work()
        self.cycles()
        work()
        cycles = self.cycles(freeze=True)
        assert not cycles, f"reference cycles: {cycles}"


@contextmanager
def probed(folder, *arguments):
    """Run `klamm ARGUMENTS`, which must be a command with the option --ready-file."""
    from compat.harness.waiting import wait_until_ready

    ready = folder / "ready.json"
    command = [sys.executable, "-m", "tests.garbage", *arguments, "--ready-file", str(ready)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, cwd=ROOT) as process:
        try:
            yield Probed(process, wait_until_ready(process, ready))
        finally:
            process.kill()


def _answer():
    for line in sys.stdin:
        cycles = collect()
        if line.strip() == "freeze":
            gc.freeze()
        print("cycles", json.dumps(cycles), flush=True)


if __name__ == "__main__":
    import runpy

    from klamm.console import observations, topics
    from klamm.system import collector

    gc.disable()
    collector.PERIOD_MIN_S = 1e6
    observations._KEPT_FACTOR = topics._FRESH_MS = 0  # a cached result would skip the work that is being checked
    threading.Thread(target=_answer, daemon=True).start()
    runpy.run_module("klamm", run_name="__main__")
