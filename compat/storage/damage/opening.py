"""Opens and closes one log, with Kafka's classes in a JVM and with klamm in this process.

Both report whether they reject the log, and otherwise its offsets. `facts.py` reads the files that they leave.
"""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import NamedTuple

from compat.clients.java.jvm import Jvm
from compat.harness import kafka_jars
from compat.storage.damage.copies import Copy
from compat.storage.damage.template import SETTINGS
from klamm.log.disk.disk import RealDisk
from klamm.log.disk.log_dir import LogDir
from klamm.log.log_config import LogConfig
from klamm.log.partition import recovery
from klamm.log.partition.partition_log import PartitionLog
from klamm.log.partition.partition_metadata import InconsistentTopicId
from klamm.runtime.clock import SystemClock
from klamm.runtime.entropy import SystemEntropy
from klamm.runtime.io_thread import InlineIo


class OpenResult(NamedTuple):
    """`refusal` is empty for a log that opened; then the offsets count."""

    refusal: str
    log_start: int = -1
    log_end: int = -1
    last_stable: int = -1
    recovery_point: int = -1


class KafkaOpener:
    """Kafka's UnifiedLog, as a broker uses it."""

    name = "kafka"

    def __init__(self, directory: Path) -> None:
        self._jvm = Jvm("LogOpener", kafka_jars.KAFKA, directory)

    def open(self, directory: Path, copy: Copy) -> OpenResult:
        settings = [f"{name}={value}" for name, value in SETTINGS.items()]
        clean = "true" if copy.is_clean else "false"
        words = [str(directory), clean, str(copy.recovery_point), str(copy.log_start), *settings]
        self._jvm.write("\t".join(words))
        answer = self._jvm.read().rstrip("\n").split("\t")
        if answer[0] == "refused":
            return OpenResult(" ".join(answer[1:]))
        return OpenResult("", *map(int, answer[1:5]))

    def close(self) -> None:
        self._jvm.close()


class KlammOpener:
    """`recovery.open_log`."""

    name = "klamm"

    def __init__(self) -> None:
        self._loop = asyncio.new_event_loop()

    def open(self, directory: Path, copy: Copy) -> OpenResult:
        io = InlineIo()
        clock = SystemClock(self._loop)
        log_dir = LogDir(str(directory.parent), RealDisk(), clock, SystemEntropy(), writer=io, flusher=io)
        log_dir.producer_id_expiration_ms = (1 << 31) - 1
        topic, _, partition = directory.name.rpartition("-")
        try:
            log = recovery.open_log(
                log_dir,
                str(directory),
                topic,
                int(partition),
                LogConfig(dict(SETTINGS)),
                is_clean=copy.is_clean,
                recovery_point=copy.recovery_point,
                log_start_offset=copy.log_start,
            )
        except (OSError, InconsistentTopicId) as error:
            return OpenResult(f"{type(error).__name__} {error}")
        told = self.told(log)
        log.close()
        return told

    @staticmethod
    def told(log: PartitionLog) -> OpenResult:
        recovery_point = log.recovery_point
        log.update_high_watermark(log.log_end_offset)
        return OpenResult("", log.log_start_offset, log.log_end_offset, log.last_stable_offset, recovery_point)

    def close(self) -> None:
        self._loop.close()
