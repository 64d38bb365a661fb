"""The list of the manual's generated files. `tests/test_docs.py` checks that the committed ones are current."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from compat.bench import page as benchmarks
from compat.kit import pages as compatibility
from compat.storage.damage import page as recovery
from klamm.server.config import page as settings
from tools.docs import aio_stub, cluster_options, commands, controls, explore_faults, findings, python_api

ROOT: Final = Path(__file__).resolve().parents[2]
REFERENCE: Final = ROOT / "docs" / "reference"


def generated() -> dict[Path, str]:
    """Return the current text of every generated file, by path. Nothing is measured: results are read from files."""
    return {
        REFERENCE / "python-api.md": python_api.page(),
        REFERENCE / "python-types.md": python_api.types_page(),
        REFERENCE / "commands.md": commands.page(),
        REFERENCE / "cluster-options.md": cluster_options.page(),
        REFERENCE / "controls.md": controls.page(),
        REFERENCE / "findings.md": findings.page(),
        REFERENCE / "exploring-faults.md": explore_faults.page(),
        aio_stub.STUB: aio_stub.stub(),
        REFERENCE / "settings.md": settings.page(),
        recovery.PAGE: recovery.page(),
        **compatibility.generated(),
        **benchmarks.files(benchmarks.stored()),
    }
