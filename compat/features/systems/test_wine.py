"""klamm from its wheel, with CPython for Windows under wine. Run it alone: under load, wine is very slow."""

import json
import os
import subprocess
import sys
from subprocess import PIPE

import pytest

from compat.features.systems import wine
from compat.features.systems.test_main_paths import produce, read
from compat.harness.kafka_jars import ROOT
from compat.harness.targets import KlammTarget

pytestmark = [
    pytest.mark.soak("installs Wine, which is very slow"),
    pytest.mark.needs("micromamba"),
    pytest.mark.timeout(3600),
]

PYTEST = ("-m", "pytest", "-p", "no:cacheprovider")


@pytest.fixture(scope="module")
def windows_python():
    return str(wine.python())


def run(*command, **variables):
    done = subprocess.run(command, cwd=ROOT, env=os.environ | variables, capture_output=True, text=True)
    print(done.stdout, done.stderr)
    assert done.returncode == 0


def test_the_main_paths(windows_python):
    run(windows_python, *PYTEST, "--soak", "compat/features/systems/test_main_paths.py")


def test_applications(windows_python):
    run(windows_python, *PYTEST, "compat/features/systems/windows_applications.py")


def test_klamms_own_tests(windows_python):
    run(windows_python, "-m", "tests", "-rs")


@pytest.mark.parametrize(
    "arguments",
    [
        # Five compressions, transactions, and classic, consumer, share and streams groups.
        (*PYTEST, "compat/clients/test_clients.py", "--client", "java"),
        (*PYTEST, "compat/clients/java/test_share_consumers.py", "compat/clients/franz_go/test_transactions.py"),
        (*PYTEST, "compat/apps/streams"),
        ("-m", "compat.chaos.kill_loop", "--target", "klamm", "--rounds", "20"),
        # Kafka on Linux and klamm on Windows take turns on one directory.
        ("-m", "compat.storage.shared_directory", "--turns", "2", "--size", "1"),
    ],
    ids=["clients", "share groups and transactions", "streams", "kills", "in turns with Kafka"],
)
def test_suites_on_linux_with_a_broker_on_windows(windows_python, arguments):
    run(sys.executable, *arguments, KLAMM_PYTHON=windows_python)


def test_a_program_on_linux_stops_it_by_closing_its_input(windows_python):
    options = ("--memory", "--port", "0", "--ready-file", "-", "--stop-on-stdin-close")
    with subprocess.Popen([windows_python, "-m", "klamm", "start", *options], stdin=PIPE, stdout=PIPE) as broker:
        config = {"bootstrap.servers": json.loads(broker.stdout.readline())["bootstrap_servers"]}
        produce(config, "t", [(None, b"a")])
        broker.stdin.close()
        assert broker.wait(60) == 0


def test_windows_and_linux_take_turns_on_a_directory(windows_python, tmp_path):
    """A stop under wine is Ctrl-C."""
    values = []
    for turn, python in enumerate([windows_python, sys.executable] * 2 + [windows_python]):
        broker = KlammTarget(python=python, directory=tmp_path)
        broker.start()
        config = {"bootstrap.servers": broker.bootstrap}
        values.append(b"line\nend\r\n\x1a%d" % turn)
        produce(config, "t", [(None, values[-1])])
        assert [value for _, _, value in read(config, "t")] == values
        is_killed = turn in (2, 3)
        broker.kill() if is_killed else broker.stop()
        assert (broker.data_dir / ".kafka_cleanshutdown").exists() is not is_killed
