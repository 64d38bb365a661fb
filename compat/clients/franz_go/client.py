"""Implements `compat.clients.scenario.Client` with franz-go."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from compat.clients.drive.build import DRIVE, go_program, go_program_path
from compat.clients.drive.program import DrivenClient, Program


def is_built() -> bool:
    return go_program_path(Path(__file__).resolve().parent, [DRIVE]).exists()


@contextmanager
def opened() -> Iterator[DrivenClient]:
    with Program([str(go_program(Path(__file__).resolve().parent, uses=[DRIVE]))]) as program:
        yield DrivenClient(program)
