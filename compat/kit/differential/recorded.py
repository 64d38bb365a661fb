"""Reads Kafka's recorded responses, so that a server can be compared without running Kafka.

`recording.py` writes them. Each case is recorded twice: with all of its requests, and with only those that are safe on
a server that holds other people's data (`compat.kit.guard`).
"""

from __future__ import annotations

import json
import lzma
from functools import cache
from pathlib import Path
from typing import Any, Final

from compat.kit.differential.plan import Served
from compat.kit.differential.step import Skipped, Step
from klamm.kproto.release import KAFKA_VERSION

RECORDED: Final = "recorded"
"""The command line name that selects the recordings as the server to compare with."""
FOLDER: Final = Path(__file__).resolve().parents[1] / "recordings"
SUFFIX: Final = ".json.xz"
ADVERTISED: Final = "api_versions.advertised"
"""The name of the test case in whose recording Kafka's advertised API versions are stored."""
_SKIPPED: Final = "<skipped>"


@cache
def recordings_of(module: str) -> dict[str, Any]:
    """Return the recordings of all cases in a module, by case name."""
    path = FOLDER / f"{module}{SUFFIX}"
    return json.loads(lzma.decompress(path.read_bytes())) if path.exists() else {}


def module_of(case: str) -> str:
    return case.partition(".")[0]


def as_row(step: Step) -> list[Any]:
    """Convert one request's label, API version and response to the JSON list that is stored in a recording file."""
    outcome = {_SKIPPED: step.outcome.reason} if isinstance(step.outcome, Skipped) else step.outcome
    return [step.api, step.version, step.note, outcome, step.texts]


def _as_step(number: int, row: list[Any]) -> Step:
    api, version, note, outcome, texts = row
    is_skipped = isinstance(outcome, dict) and _SKIPPED in outcome
    return Step(api, version, note, Skipped(outcome[_SKIPPED]) if is_skipped else outcome, texts, number)


class RecordedKafka:
    """Supplies Kafka's recorded responses in place of a running Kafka."""

    name = f"Kafka {KAFKA_VERSION} (recorded)"

    def serves(self, listener: str) -> Served:
        """Return the API versions that Kafka advertised on its broker or controller listener when it was recorded."""
        rows = recordings_of(module_of(ADVERTISED))[ADVERTISED]["served"][listener]
        return {key: range(*span) for key, *span in rows}

    def steps(self, case: str, *, is_guarded: bool) -> tuple[list[Step], str]:
        """Return Kafka's recorded responses for a test case, and why the case ended early ("" if it did not).

        `is_guarded` selects the recording with only the requests that are safe on a server with existing data.
        """
        recording = recordings_of(module_of(case))[case]
        variant = recording["guarded"] if is_guarded else recording
        return [_as_step(number, row) for number, row in enumerate(variant["steps"], 1)], variant.get("cut", "")
