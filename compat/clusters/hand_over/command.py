"""Runs `klamm cluster hand-over` to completion as an operator would, and can kill processes at each step."""

from __future__ import annotations

import json
import random
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from pathlib import Path
from queue import Empty, SimpleQueue
from typing import IO, Any, Final

from compat.chaos.loop import Row
from compat.clusters.hand_over.nodes import COMMAND, PATIENCE_S, NewNodes, Side
from compat.harness.waiting import wait_until

STEPS: Final = ("join", "replicas", "controllers", "leave")
VICTIMS: Final = ("command", "klamm", "kafka")
_KILL_WITHIN_S: Final = {"join": 4.0, "replicas": 3.0, "controllers": 0.3, "leave": 0.3}
_TIMEOUT_S: Final = 900
"""As long as a transaction can stay open."""


class HandOver:
    """From the nodes `old` to `new`. `on_event` gets each line of the command. `victims` are killed at each step."""

    def __init__(
        self,
        old: Side,
        new: NewNodes,
        options: Sequence[str],
        victims: Collection[str],
        draw: random.Random,
        on_event: Callable[[dict[str, Any]], None],
    ) -> None:
        self._old, self._new, self._victims, self._draw, self._on_event = old, new, victims, draw, on_event
        self._command = [*COMMAND, "cluster", "hand-over", "-b", old.bootstrap, "--yes", "--json", *new.options]
        self._command += ["--timeout", str(_TIMEOUT_S), *options]
        self._log = Path(f"{new.folder}.log")
        self._unharmed = set(STEPS if victims else ())
        self._began: dict[str, float] = {}
        self._kills: list[str] = []
        self._due: tuple[float, str] | None = None
        """The moment and the step of the next kill."""
        self._dead: list[Side] = []
        self._revival = 0.0

    def run(self) -> Row:
        """Raises RuntimeError if the command fails without a kill as its reason."""
        runs, begun = 0, time.monotonic()
        while True:
            runs, kills = runs + 1, len(self._kills)
            if (status := self._run_once()) == 0:
                break
            if len(self._kills) == kills or status not in (1, -signal.SIGKILL):
                raise RuntimeError(f"the command has ended with status {status}:\n{self._log.read_text()[-2000:]}")
        moments = [begun, *(self._began[step] for step in STEPS if step in self._began), time.monotonic()]
        names = ["check", *(step for step in STEPS if step in self._began)]
        steps = {name: round(end - start, 1) for name, start, end in zip(names, moments, moments[1:], strict=False)}
        return {"steps_s": steps, "runs": runs, "kills": self._kills}

    def _run_once(self) -> int:
        lines: SimpleQueue[str] = SimpleQueue()
        with (
            open(self._log, "a", buffering=1) as log,
            subprocess.Popen(self._command, stdout=subprocess.PIPE, stderr=log, text=True) as process,
        ):
            threading.Thread(target=_pass_on, args=(process, lines), daemon=True).start()
            try:
                while True:
                    if self._due is not None and time.monotonic() >= self._due[0]:
                        self._kill(process, log)
                    if self._dead and time.monotonic() >= self._revival:
                        self._revive()
                    with suppress(Empty):
                        if not (line := lines.get(timeout=0.01)):
                            break
                        log.write(f"{time.strftime('%X')} {line}")
                        self._follow(process, json.loads(line), log)
                log.write(f"{time.strftime('%X')} status {process.wait()}\n")
            finally:
                process.kill()
        time.sleep(max(self._revival - time.monotonic(), 0))
        self._revive()
        return process.returncode

    def _follow(self, process: subprocess.Popen[str], event: dict[str, Any], log: IO[str]) -> None:
        step = event["step"]
        self._began.setdefault(step, time.monotonic())
        self._on_event(event)
        if self._due is not None and (event["event"] == "end" or step != self._due[1]):
            self._kill(process, log)
        elif step in self._unharmed and process.poll() is None:
            self._unharmed.remove(step)
            if step == "join":
                wait_until(lambda: len(self._new.pids()) == self._new.count, "the new processes", timeout_s=PATIENCE_S)
            self._due = (time.monotonic() + self._draw.uniform(0, _KILL_WITHIN_S[step]), step)
        if event["text"].lstrip().startswith("stop node"):
            self._old.signal_all(signal.SIGTERM)
        elif "cannot move otherwise" in event["text"] and self._victims and not self._unharmed:
            self._old.revive()  # one that was killed at the last step has the only replica of a new topic

    def _kill(self, process: subprocess.Popen[str], log: IO[str]) -> None:
        """The command stands still meanwhile, so all victims die at the same point of it."""
        assert self._due is not None
        step, self._due = self._due[1], None
        process.send_signal(signal.SIGSTOP)
        self._revive()
        for side in (self._old, self._new):
            if side.engine in self._victims:
                index = self._draw.randrange(side.count)
                side.kill(index)
                self._kills.append(f"{step}: {side.engine} {index + 1} of {side.count}")
                self._dead += [] if side is self._old and step == "leave" else [side]
        if "command" in self._victims:
            self._kills.append(f"{step}: command")
            process.kill()
            process.wait()
        process.send_signal(signal.SIGCONT)
        log.write(f"{time.strftime('%X')} killed: {[kill for kill in self._kills if kill.startswith(step)]}\n")
        self._revival = time.monotonic() + self._draw.uniform(0.5, 4)

    def _revive(self) -> None:
        while self._dead:
            self._dead.pop().revive()


def _pass_on(process: subprocess.Popen[str], lines: SimpleQueue[str]) -> None:
    """Its output, and then an empty line."""
    assert process.stdout is not None
    with suppress(ValueError):  # closed after a failure
        for line in process.stdout:
            lines.put(line)
    lines.put("")
