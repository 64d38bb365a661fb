"""`pytest --klamm-explore` copes with unusual tests, and explains wrong options and sessions without a fault."""

import pytest

from tests.explore.shop_tests import run_pytest

pytestmark = [pytest.mark.posix("its applications need SIGTERM"), pytest.mark.timeout(600)]


def test_output_that_comes_long_after_its_commit_is_not_lost(tmp_path):
    status, output = run_pytest(tmp_path, "-k", "test_late_output", "--klamm-replay", "kill-before-commit")
    assert status == 0, output
    assert "1 fault: 1 passed" in output


@pytest.mark.parametrize(
    ("arguments", "totals"), [([], "1 passed"), (["--klamm-strict", "-k", "test_expected_crash"], "1 failed")]
)
def test_a_session_in_which_no_fault_strikes_fails(tmp_path, arguments, totals):
    status, output = run_pytest(tmp_path, "--klamm-explore", "-k", "test_without", *arguments)
    assert status == 1
    assert "so nothing was tested" in output and f"= {totals}, " in output


def test_a_session_in_which_no_fault_strikes_can_be_accepted(tmp_path):
    (tmp_path / "known.txt").write_text("untested everything")
    assert run_pytest(tmp_path, "--klamm-explore", "-k", "test_without", "--klamm-accept", "known.txt")[0] == 0


def test_an_application_that_exits_during_a_long_refusal_is_restarted_only_afterwards(tmp_path):
    status, output = run_pytest(tmp_path, "-k", "test_quick_crash", "--klamm-replay", "replicas-down:invoices")
    assert status == 0 and "The application exited with KafkaException" in " ".join(output.split()), output


def test_a_test_may_stop_one_application_and_wait_for_another(tmp_path):
    status, output = run_pytest(tmp_path, "-k", "test_takeover", "--klamm-replay", "tombstone:orders")
    assert status == 0 and "1 fault: 1 passed" in output, output


@pytest.mark.soak("waits long for timeouts")
def test_a_topic_with_heartbeats_is_ignored(tmp_path):
    status, output = run_pytest(tmp_path, "-k", "test_heartbeats", "--klamm-replay", "refused-write:invoices")
    assert status == 1 and "\nlost refused-write:invoices\n" in output, output
    assert "The application keeps writing to heartbeats, so klamm ignores that topic." in output


@pytest.mark.soak("waits long for timeouts")
def test_an_application_whose_only_output_never_stops_gets_faults(tmp_path):
    status, output = run_pytest(tmp_path, "-k", "test_ticker", "--klamm-explore")
    assert status == 0 and "1 fault has struck, aimed at heartbeats." in output, output


def test_other_tests_keep_their_result(tmp_path):
    status, output = run_pytest(tmp_path, "--klamm-explore", "-k", "test_failing or test_without or test_expected")
    assert status == 1
    assert "its application crashes without a fault" in output
    assert "1 failed, 2 passed" in output and "assert [] == ['orders']" in output and "No fault applies" in output


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--klamm-accept", "known.txt"], "--klamm-accept needs --klamm-explore"),
        (["--klamm-strict"], "--klamm-strict needs --klamm-explore"),
        (["--klamm-explore", "--klamm-accept", "known.txt"], "known.txt: No such file or directory"),
        (["--klamm-replay", "typo", "-k", "test_without"], "there is no fault typo for this test"),
    ],
)
def test_wrong_options_are_explained(tmp_path, arguments, message):
    status, output = run_pytest(tmp_path, *arguments)
    assert status != 0 and message in output
