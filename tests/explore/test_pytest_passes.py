"""`pytest --klamm-explore` tries every fault on a correct application, and its test passes."""

import pytest

from tests.explore.shop_tests import run_pytest

pytestmark = [pytest.mark.posix("its applications need SIGTERM"), pytest.mark.timeout(600)]


def test_duplicates_and_crashes_do_not_fail_a_test(tmp_path):
    status, output = run_pytest(tmp_path, "--klamm-explore", "-k", "test_fixed_command")
    assert status == 0, output
    assert "  duplicated kill-after-write:invoices\n" in output
    assert "  crashed refused-write:invoices\n" in output
    assert "not_reached" not in output


def test_a_duplicate_does_not_end_a_test_at_its_first_expect(tmp_path):
    status, output = run_pytest(tmp_path, "-k", "test_two_steps", "--klamm-replay", "kill-after-write:invoices")
    assert status == 0 and "1 fault: 1 duplicated" in output, output


def test_a_test_that_fails_only_when_repeated_shows_its_error_at_once(tmp_path):
    _, output = run_pytest(tmp_path, "--klamm-explore", "-k", "test_passes_once")
    assert "repeated without a fault: AssertionError: the second run" in output, output


def test_an_interrupted_run_does_not_deny_its_exploration(tmp_path):
    status, output = run_pytest(tmp_path, "--klamm-explore", "-k", "test_is_interrupted")
    assert status == pytest.ExitCode.INTERRUPTED
    assert "The run was interrupted" in output and "No test was explored" not in output, output
