"""A record that lacks a field, and a loss that comes from a producer's `acks`, with a real application."""

import json
import sys
from types import SimpleNamespace

import pytest

from klamm.explore.decisive import count_taken_for_written
from klamm.observations.reader import BatchRow
from tests.explore.commands import verdicts
from tests.explore.shop_tests import run_pytest

pytestmark = [pytest.mark.posix("its applications need SIGTERM"), pytest.mark.timeout(600)]
MISSING = "missing-field:orders"


def replay(project, faults, *words):
    """Return the exit status, the verdicts and the findings."""
    options = ["--quick", "--quiet", "0.5", *(f"--replay={each}" for each in faults)]
    status, found = verdicts(project, *options, "--", sys.executable, "copier.py", *words)
    return status, found, json.loads((project / "found.json").read_text())["findings"]


def test_a_crash_at_a_missing_field_fails_and_a_loss_names_acks_0(project):
    status, found, findings = replay(project, [MISSING, "refused-write:invoices", "kill-before-write:invoices"], "0")
    assert (status, list(found.values())) == (1, ["stuck", "lost", "lost"])
    *losses, stuck = findings
    assert stuck["is_failure"] and "lacks a field" in stuck["advice"] and "KeyError: 'cups'" in stuck["output"]
    for each in losses:
        assert each["is_cause_known"] and each["advice"].startswith("The producer writes invoices with acks=0")


def test_a_default_for_a_field_passes_and_acks_1_is_not_blamed_for_an_ignored_error(project):
    _, found, (loss,) = replay(project, [MISSING, "refused-write:invoices"], "1", "lenient", "careless")
    assert list(found.values()) == ["passed", "lost"]
    assert loss["advice"].startswith("Do not commit the input if its write has failed")


def test_a_write_with_acks_1_counts_as_written_once_it_is_acknowledged():
    def write(*batches, expects_response=True):
        return SimpleNamespace(content=SimpleNamespace(batches=batches, expects_response=expects_response))

    writes = [
        write(BatchRow("invoices", 0, 1, offset=0), BatchRow("other", 0, 2, offset=0), BatchRow("invoices", 1, 4)),
        write(BatchRow("invoices", 0, 8), expects_response=False),
        write(BatchRow("invoices", 0, 16, offset=9, is_transactional=True)),
    ]
    assert count_taken_for_written(writes, "invoices") == 9


def test_a_crash_at_a_missing_field_fails_a_test(tmp_path):
    status, output = run_pytest(tmp_path, "test_shop.py::test_buggy_command", "--klamm-replay", MISSING)
    assert status == 1 and f"\nstuck {MISSING}\n" in output, output
