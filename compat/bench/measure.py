"""Measures a broker's CPU time and memory use, and the machine's load and speed. Linux only."""

from __future__ import annotations

import os
import statistics
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path


def cpu_s(pid: int) -> float:
    """CPU time of a process since its start, counted in ns.

    This is the sum of /proc/PID/task/*/schedstat, and of the threads that have ended, which /proc forgets.
    """
    # The id that clock_getcpuclockid(3) returns; Python has that function only for its own threads.
    return time.clock_gettime(~pid << 3 | 2)


def cpu_with_children_s(pid: int) -> float:
    """Return the CPU time of a process and its children, such as the log cleaner's."""
    ended_ticks = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[13:15]
    total = cpu_s(pid) + sum(map(int, ended_ticks)) / os.sysconf("SC_CLK_TCK")
    for children in Path(f"/proc/{pid}/task").glob("*/children"):
        with suppress(OSError):  # the thread or its child has just ended
            total += sum(cpu_s(int(child)) for child in children.read_text().split())
    return total


def compiler_cpu_s(pid: int) -> float:
    """The part of `cpu_s` that the compiler threads of a JVM have used."""
    used_ns = 0
    for task in Path(f"/proc/{pid}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):  # another thread, which has just ended
            if "CompilerThre" in (task / "comm").read_text():
                used_ns += int((task / "schedstat").read_text().split()[0])
    return used_ns / 1e9


@dataclass(frozen=True)
class Memory:
    """In MB (10⁶ bytes). `anonymous_mb` leaves out pages of files, which the kernel can drop."""

    resident_mb: float
    anonymous_mb: float


def memory(pid: int) -> Memory:
    """A process's memory now."""
    sizes_kib: dict[str, int] = {}
    for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines()[1:]:
        name, _, size = line.partition(":")
        sizes_kib[name] = int(size.split()[0])
    return Memory(sizes_kib["Rss"] * 1024 / 1e6, sizes_kib["Anonymous"] * 1024 / 1e6)


def open_files(pid: int) -> int:
    """How many file descriptors a process has, sockets included."""
    return len(os.listdir(f"/proc/{pid}/fd"))


def load_average() -> float:
    """The mean number of running processes of the last minute."""
    return os.getloadavg()[0]


def busy_cores() -> float:
    """Return how many cores the whole machine uses, as the median of the next three seconds."""

    def idle_s() -> float:
        idle, waiting_for_disk = Path("/proc/stat").read_text().split(maxsplit=6)[4:6]
        return (int(idle) + int(waiting_for_disk)) / os.sysconf("SC_CLK_TCK")

    def busy() -> float:
        began, idle = time.monotonic(), idle_s()
        time.sleep(1)
        return max(0.0, (os.cpu_count() or 1) - (idle_s() - idle) / (time.monotonic() - began))

    return statistics.median(busy() for _ in range(3))


def machine_speed() -> float:
    """Return how often per second this machine completes a fixed computation. Takes about 20 ms.

    A virtual machine can look idle while other guests slow it down.
    """
    began = time.perf_counter()
    for _ in range(10):
        sorted(map(str, range(20_000)))
    return 1 / (time.perf_counter() - began)
