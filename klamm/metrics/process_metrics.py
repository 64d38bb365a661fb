"""The metrics of the process: Prometheus' standard names, and those of the JVM that dashboards for Kafka read."""

from __future__ import annotations

import gc
import threading
from mmap import PAGESIZE
from time import process_time, thread_time
from typing import TYPE_CHECKING, Any, Final

from klamm.log.disk.disk import RealDisk
from klamm.metrics.page import labels
from klamm.system.calls import SYSTEM

if TYPE_CHECKING:
    from klamm.metrics.page import MetricsPage
    from klamm.metrics.rates import Rates
    from klamm.runtime.clock import Clock

_HEAP: Final = labels(area="heap")
_TICKS_PER_S: Final = 100
"""The clock ticks per second, which are the unit of times in /proc."""


class ProcessMetrics:
    def __init__(self, clock: Clock, rates: Rates) -> None:
        self._clock, self._rates = clock, rates
        self._disk = RealDisk()
        self._loop_start_s = thread_time()
        self._collections = 0
        self._collecting_ms = self._collection_start_ms = 0.0

    def begin(self) -> None:
        gc.callbacks.append(self._collected)

    def close(self) -> None:
        if self._collected in gc.callbacks:
            gc.callbacks.remove(self._collected)

    def _collected(self, phase: str, info: dict[str, Any]) -> None:
        if phase == "start":
            self._collection_start_ms = self._clock.monotonic_ms()
        else:
            self._collections += 1
            self._collecting_ms += self._clock.monotonic_ms() - self._collection_start_ms

    def write(self, page: MetricsPage) -> None:
        """Write the process metrics. Must run on the event loop's thread, whose CPU time it measures."""
        idle = max(1.0 - self._rates.per_second("loop", thread_time() - self._loop_start_s), 0.0)
        text = "The share of time in which the event loop is idle"
        page.add("kafka_network_socketserver_networkprocessoravgidle_percent", text, idle)
        page.add("kafka_network_socketserver_networkprocessoravgidlepercent", text, idle)
        page.add("kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent", text, idle)
        page.add("kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent_oneminuterate", text, idle)
        page.add("process_cpu_seconds_total", "CPU time", process_time())
        page.add("process_max_fds", "The limit of open file descriptors", SYSTEM.descriptor_limit())
        memory = SYSTEM.peak_memory()
        try:
            memory = int(self._disk.read("/proc/self/statm").split()[1]) * PAGESIZE
            page.add("process_open_fds", "Open file descriptors", len(self._disk.list_directory("/proc/self/fd")))
            page.add("process_start_time_seconds", "Start of the process since 1970", self._start_s())
            self._write_disk(page)
        except OSError:
            pass  # only Linux has these files
        page.add("process_resident_memory_bytes", "Resident memory", memory)
        for name in ("jvm_memory_used_bytes", "jvm_memory_bytes_used", "jvm_memory_bytes_committed"):
            page.add(name, "Resident memory of the Python process", [(_HEAP, float(memory))])
        limit = float(SYSTEM.machine_memory())
        page.add("jvm_memory_bytes_max", "Memory of the machine", [(_HEAP, limit)])
        threads = threading.enumerate()
        page.add("jvm_threads_current", "Threads of the Python process", len(threads))
        page.add("jvm_threads_daemon", "Daemon threads of the Python process", sum(each.daemon for each in threads))
        collector = labels(gc="python")
        page.add_summary(
            "jvm_gc_collection_seconds",
            "Garbage collections of Python",
            [("count", collector, self._collections), ("sum", collector, self._collecting_ms / 1000)],
        )

    def _write_disk(self, page: MetricsPage) -> None:
        rows = dict(line.split(b": ") for line in self._disk.read("/proc/self/io").splitlines())
        name = "kafka_server_kafkaserver_linux_disk"
        page.add(f"{name}_read_bytes", "Bytes that the process has read from disks", int(rows[b"read_bytes"]))
        page.add(f"{name}_write_bytes", "Bytes that the process has written to disks", int(rows[b"write_bytes"]))

    def _start_s(self) -> float:
        after_name = self._disk.read("/proc/self/stat").rpartition(b")")[2].split()
        uptime_s = float(self._disk.read("/proc/uptime").split()[0])
        return self._clock.time_ms() / 1000 - uptime_s + int(after_name[19]) / _TICKS_PER_S
