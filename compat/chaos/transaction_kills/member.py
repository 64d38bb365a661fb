"""A program that reads, writes and commits its offsets in transactions: src/Transformer.java."""

from __future__ import annotations

import subprocess
import threading
from pathlib import Path

from compat.clients.java.jvm import compiled
from compat.harness import kafka_jars

_SOURCES = Path(__file__).resolve().parent / "src"


class Member:
    """`name` is its transactional id, over all its lives. `log` has what it prints to standard error."""

    def __init__(self, bootstrap: str, name: str, log: Path, group: str, topics: tuple[str, str]) -> None:
        """`topics`: of the inputs and of the outputs."""
        jars = kafka_jars.KAFKA
        classpath = kafka_jars.classpath(jars, compiled("Transformer", jars, _SOURCES))
        options = ["-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", classpath]
        self._command = [kafka_jars.program("java"), *options, "Transformer", bootstrap, name, group, *topics]
        self.name, self.committed, self._log = name, 0, log
        self._process = self._start()

    def _start(self) -> subprocess.Popen[bytes]:
        with open(self._log, "ab") as log:
            process = subprocess.Popen(self._command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        self._counting = threading.Thread(target=self._count, args=(process,), daemon=True)
        self._counting.start()
        return process

    def _count(self, process: subprocess.Popen[bytes]) -> None:
        """Until the program ends."""
        assert process.stdin is not None
        assert process.stdout is not None
        with process.stdin, process.stdout as lines:
            for _ in lines:
                self.committed += 1

    def restart(self) -> None:
        """SIGKILL, and the next life, which ends the open transaction."""
        self._process.kill()
        self._process.wait()
        self._counting.join()
        self._process = self._start()

    def stop(self) -> None:
        """End the program between two transactions."""
        assert self._process.stdin is not None
        self._process.stdin.write(b"end")
        self._process.stdin.flush()
        self._process.wait(timeout=60)
        self._counting.join()
