"""Arguments that users often type are understood, or refused with the way out."""

import re
import subprocess
import time

import pytest

from compat.features.commands.in_process import klamm
from klamm.cli.connecting import seconds
from klamm.testing import Cluster
from tests.cli.commands import KLAMM, clean_environment


@pytest.fixture(scope="module")
def cluster():
    with Cluster(topics={"orders": {"config": {"retention.ms": "259200000"}}}) as started:
        now_ms = int(time.time() * 1000)
        ages = [120, 80, 30]
        started.produce("orders", records=[{"value": str(age), "timestamp": now_ms - age * 60_000} for age in ages])
        yield started


@pytest.mark.parametrize(("age", "values"), [("1h", "30"), ("-1h", "30"), ("1h30m", "80 30"), ("-1.5h", "80 30")])
def test_ages_as_positions(cluster, age, values):
    server = ("-b", cluster.bootstrap_servers)
    done = klamm("consume", "orders", "--offset", age, "--exit", "--timeout", "1m30s", *server)
    assert (done.status, done.out.split(), done.err) == (0, values.split(), "")
    done = klamm("groups", "seek", "billing", "--to", age, "--topic", "orders", "--dry-run", *server)
    assert done.out.split()[-1] == str(3 - len(values.split()))


@pytest.mark.parametrize("age", ["1M", "1.5", "1h30", "--1h", "h"])
def test_ambiguous_ages_are_refused(age):
    done = klamm("groups", "seek", "billing", f"--to={age}")
    assert done.status == 2
    assert "must be start, end" in done.err


def test_durations_as_seconds():
    assert [seconds(text) for text in ("90", "1m30s", "250ms")] == [90, 90, 0.25]


def test_a_deletion_that_would_delete_nothing_is_refused(cluster):
    server = ("-b", cluster.bootstrap_servers)
    for deleted in ("retention.ms=259200000", "retention.mss"):
        done = klamm("topics", "alter-config", "orders", "--set", "segment.ms=99999999", "--delete", deleted, *server)
        assert done.status == 2 and re.search(r"(--delete|mean) retention\.ms[,?]", done.err)
    assert "99999999" not in klamm("topics", "describe", "orders", *server).out
    done = klamm("kafka-configs", "--alter", "--topic", "orders", "--delete-config", "retention.ms=259200000", *server)
    assert "so retention.ms is not deleted" in done.err


def test_an_accented_group_in_an_ascii_locale(cluster, tmp_path):
    (tmp_path / "offsets.csv").write_text("café,orders,0,2\n", encoding="utf-8")
    command = [*KLAMM, "kafka-consumer-groups", "-b", cluster.bootstrap_servers, "--reset-offsets", "--execute"]
    command += ["--group", "café", "--from-file", str(tmp_path / "offsets.csv")]
    environment = clean_environment(LC_ALL="C", PYTHONUTF8="0", PYTHONCOERCECLOCALE="0")
    done = subprocess.run(command, env=environment, capture_output=True, timeout=60, check=True)
    assert done.stdout.split()[-2:] == [b"0", b"2"]
    assert "  orders  0          2 " in klamm("groups", "describe", "café", "-b", cluster.bootstrap_servers).out


def run_with(cluster, line, **variables):
    command = [*KLAMM, *line.split(), "-b", cluster.bootstrap_servers]
    return subprocess.run(command, env=clean_environment(**variables), capture_output=True, timeout=60, check=True)


@pytest.mark.parametrize(
    "line",
    [
        "groups describe thé",
        "quotas set --client-id thé producer_byte_rate=1000000 --json",
        "kafka-configs --describe --entity-type clients --entity-name thé",
    ],
)
def test_accented_names_in_an_ascii_locale(cluster, line):
    cluster.seek("thé", "orders", to=0)
    klamm("quotas", "set", "--client-id", "thé", "producer_byte_rate=1000000", "-b", cluster.bootstrap_servers)
    done = run_with(cluster, line, LC_ALL="C", PYTHONUTF8="0", PYTHONCOERCECLOCALE="0")
    assert done.stdout.decode() == klamm(*line.split(), "-b", cluster.bootstrap_servers).out != ""


@pytest.mark.parametrize(("handler", "name"), [("backslashreplace", rb"th\xe9"), ("replace", b"th?")])
def test_an_explicit_ascii_encoding_is_kept(cluster, handler, name):
    cluster.seek("thé", "orders", to=0)
    assert name in run_with(cluster, "groups list", PYTHONIOENCODING=f"ascii:{handler}").stdout
