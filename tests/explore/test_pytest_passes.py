"""`pytest --klamm-explore` tries every fault on a correct application, and its test passes."""

import pytest

from tests.explore.shop_tests import run_pytest

pytestmark = [pytest.mark.posix("its applications need SIGTERM"), pytest.mark.timeout(300)]


def test_duplicates_and_crashes_do_not_fail_a_test(tmp_path):
    status, output = run_pytest(tmp_path, "--klamm-explore", "-k", "test_fixed_command")
    assert status == 0, output
    assert "  duplicated kill-after-write:invoices\n" in output
    assert "  crashed refused-write:invoices\n" in output
    assert "not_reached" not in output


def test_a_duplicate_does_not_end_a_test_at_its_first_expect(tmp_path):
    status, output = run_pytest(tmp_path, "-k", "test_two_steps", "--klamm-replay", "kill-after-write:invoices")
    assert status == 0 and "1 fault: 1 duplicated" in output, output
