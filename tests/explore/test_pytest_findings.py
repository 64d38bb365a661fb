"""A finding fails a test under `pytest --klamm-explore`, and can be replayed and accepted."""

import pytest

from tests.explore.shop_tests import run_pytest

pytestmark = [pytest.mark.posix("its applications need SIGTERM"), pytest.mark.timeout(600)]


def test_findings_fail_a_test_and_spare_its_own_producer(tmp_path):
    status, output = run_pytest(tmp_path, "--klamm-explore", "-k", "test_buggy_function")
    assert status == 1
    assert "The application reads orders, and klamm compares its output in invoices." in output
    assert "\nlost refused-write:invoices\n" in output
    assert "\nstuck garbage:orders\n" in output
    assert "Replay: pytest test_shop.py::test_buggy_function --klamm-replay garbage:orders\n" in output
    assert "kill-" not in output  # a function cannot be killed
    assert "Not tested: signals\n" in output


def test_a_replay_shows_the_timeline_and_can_be_accepted(tmp_path):
    (tmp_path / "known.txt").write_text("STUCK tombstone:orders  # on purpose\r\n", encoding="utf-16")
    replay = ["test_shop.py::test_buggy_command", "--klamm-replay", "tombstone:orders"]
    status, output = run_pytest(tmp_path, *replay, "--klamm-accept", "known.txt")
    assert status == 0, output
    assert "has crashed: the command has exited with status 1" in output and "1 fault: 1 stuck" in output


def test_faults_find_topics_with_random_names(tmp_path):
    status, output = run_pytest(tmp_path, "-k", "test_random_names", "--klamm-replay", "refused-write:invoices-*")
    assert status == 1
    assert "\nlost refused-write:invoices-*\n" in output


def test_a_restarted_object_does_not_show_that_a_bad_record_is_passed(tmp_path):
    _, output = run_pytest(tmp_path, "-k", "test_an_object", "--klamm-replay", "garbage:orders")
    assert "Not tested: garbage:orders\n" in output and "may have kept the old" in output
