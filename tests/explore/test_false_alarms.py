"""`klamm explore` does not blame a correct application, even a slow or unusual one."""

import shlex
import sys
import threading

import pytest
from confluent_kafka import Consumer, TopicPartition

from compat.harness.waiting import wait_until
from klamm.explore.command_run import Setup, new_run
from klamm.explore.history import load_coordinator, requests_of
from klamm.explore.options import Options
from klamm.launch.seed_file import read_seed
from klamm.testing import Cluster
from tests.explore import examples
from tests.explore.commands import BILLING, CONNECT, verdicts

pytestmark = pytest.mark.posix("its applications need SIGTERM and a shell")


def test_the_corrected_application_survives_the_faults_that_found_its_bugs(project):
    expected = {
        "refused-write:invoices": {"crashed"},
        "kill-before-write:invoices": {"passed", "duplicated"},
        "tombstone:orders": {"passed"},
        "garbage:orders": {"passed"},
        "second-member": {"passed"},
    }
    status, found = verdicts(project, *(f"--replay={fault}" for fault in expected), *BILLING, "fixed")
    assert (status, found.keys()) == (0, expected.keys())
    assert all(found[fault] in expected[fault] for fault in found), found


@pytest.mark.only_in_all("test_pytest_passes.py tries every fault on the same application")
@pytest.mark.timeout(600)
def test_the_corrected_application_loses_nothing(project):
    status, found = verdicts(project, *BILLING, "fixed")
    assert status == 0
    assert {*found.values()} == {"passed", "duplicated", "crashed"}
    assert (found["refused-write:invoices"], found["second-member"]) == ("crashed", "passed")


def test_a_partial_batch_that_is_written_at_shutdown_is_not_stuck(project):
    arguments = ["--patience", "4", "--replay", "markers-and-gaps:orders", "--", sys.executable, "batches.py"]
    assert verdicts(project, *arguments) == (0, {"markers-and-gaps:orders": "passed"})


def test_a_share_consumer_with_heartbeats_is_explored(project):
    arguments = ["--ignore", "ticks", "--replay", "lost-response:invoices", "--", sys.executable, "shared.py"]
    assert verdicts(project, *arguments) == (0, {"lost-response:invoices": "duplicated"})


def test_a_job_that_leaves_its_input_for_the_next_start_loses_nothing(project):
    found = verdicts(project, "--replay", "refused-write:invoices", "--", sys.executable, "batches.py", "job")
    assert found == (0, {"refused-write:invoices": "passed"})


def test_a_second_broker_does_not_give_the_application_a_list_of_addresses(project):
    script = 'case "$KAFKA_BOOTSTRAP_SERVERS" in *,*) exit 1;; esac; exec "$0" billing.py fixed'
    status, found = verdicts(project, "--replay", "leader-change", "--", "sh", "-c", script, sys.executable)
    assert status == 0 and found["leader-change"] in ("passed", "duplicated")


@pytest.mark.soak("waits long for timeouts")
def test_a_service_that_starts_slowly_beside_a_fast_one_is_not_stuck(project):
    fast = f"{CONNECT}producer.list_topics()\ntime.sleep(600)"
    slow = shlex.join(["sh", "-c", 'sleep 5; exec "$0" billing.py fixed', sys.executable])
    options = ["--patience", "2s", "--quiet", "1s", "--service", f"slow={slow}", "--replay", "garbage:orders"]
    assert verdicts(project, *options, "--", sys.executable, "-c", fast) == (0, {"garbage:orders": "passed"})


def test_the_coordinator_is_loaded_before_an_application_meets_a_strict_cluster():
    with Cluster(config={"klamm.lenient": "false"}) as cluster:
        load_coordinator(cluster)
        consumer = Consumer(cluster.client_config | {"group.id": "billing"})
        consumer.committed([TopicPartition("orders", 0)], timeout=30)
        consumer.close()
        lookups = [each for each in requests_of(cluster, "FindCoordinator") if each.client_id == "rdkafka"]
    assert lookups and not any(each.errors for each in lookups)


@pytest.mark.parametrize(("api", "is_stuck"), [("JoinGroup", False), ("Fetch", True)])
def test_an_application_that_waits_for_a_rebalance_gets_more_time(project, api, is_stuck):
    command = [sys.executable, str(project / "billing.py"), "fixed"]
    options = Options({"billing": command}, read_seed(str(project / "orders.toml")), patience_s=0.2, quiet_s=0.1)
    behaviour = examples.BILLING._replace(startup_s=0, pause_s=0, commit_delay_s=0)
    with new_run(Setup(options, behaviour), threading.Event()) as run:
        held = run.cluster.fault(
            "hold", api=api, side="request", times=0, **{"group": "billing"} if not is_stuck else {}
        )
        run.begin()
        run.cluster.wait(fault=held, timeout=60)
        other = Consumer(run.cluster.client_config | {"group.id": "other"})  # it has the same client id
        other.subscribe(["orders"])
        wait_until(lambda: any("other" in each.groups for each in requests_of(run.cluster, "SyncGroup")))
        other.close()
        run.until(bool, 30 if is_stuck else 1)
        assert run.is_stuck == is_stuck
