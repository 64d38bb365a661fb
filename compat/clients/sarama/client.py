"""Implements `compat.clients.scenario.Client` with sarama."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from compat.clients.drive.build import DRIVE, go_program, go_program_path
from compat.clients.drive.program import DrivenClient, Program
from klamm.kproto.release import KAFKA_VERSION


def is_built(release: str = KAFKA_VERSION) -> bool:
    return go_program_path(Path(__file__).resolve().parent, [DRIVE]).exists()


@contextmanager
def opened(release: str = KAFKA_VERSION) -> Iterator[DrivenClient]:
    """Start sarama. It uses the given Kafka release's API versions, whatever the broker supports."""
    with Program([str(go_program(Path(__file__).resolve().parent, uses=[DRIVE]))]) as program:
        yield DrivenClient(program, version=release)
