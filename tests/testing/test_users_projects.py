"""The tests in projects/ patch their whole process with real libraries, so each file has its own run of pytest."""

import shutil
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

HERE = Path(__file__).parent
PYTEST = ("-m", "pytest")


def run(folder, *options, launcher=PYTEST):
    """Returns the last line of a run without failures."""
    command = [sys.executable, *launcher, "-q", "--disable-plugin-autoload", "-p", "klamm.testing.plugin", *options]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=110, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout.splitlines()[-1]


def project(folder, name):
    shutil.copy(HERE / "clients.py", folder)
    shutil.copy(HERE / "projects" / f"with_{name}.py", folder / "test_it.py")
    return folder


@pytest.mark.parametrize(
    ("chosen", "count"),
    [
        ("fake_files_first or next", 2),
        ("not fake_files_first", 4),
        pytest.param("", 5, marks=pytest.mark.soak("a slower variant of a case that CI runs")),
    ],
)
def test_pyfakefs(tmp_path, chosen, count):
    assert f"{count} passed" in run(project(tmp_path, "pyfakefs"), "-p", "pyfakefs.pytest_plugin", "-k", chosen)


@pytest.mark.posix("under Wine, it does not pass for an unknown reason")
@pytest.mark.skipif(find_spec("gevent") is None, reason="needs gevent")
def test_gevent_as_the_launcher(tmp_path):
    launcher = ("-m", "gevent.monkey", "--module", "pytest")
    assert "3 passed" in run(project(tmp_path, "gevent"), "-k", "not each_node", launcher=launcher)


@pytest.mark.posix("under Wine, it does not pass for an unknown reason")
@pytest.mark.skipif(find_spec("gevent") is None, reason="needs gevent")
def test_gevent_in_a_conftest(tmp_path):
    (tmp_path / "conftest.py").write_text("from gevent import monkey; monkey.patch_all()")
    assert "4 passed" in run(project(tmp_path, "gevent"))


@pytest.mark.parametrize(
    "conftest",
    [
        "",
        pytest.param(
            "import sys; sys.modules['uvloop'] = None",
            marks=pytest.mark.soak("a slower variant of a case that CI runs"),
        ),
    ],
)
def test_time_machine_and_freezegun(tmp_path, conftest):
    (tmp_path / "conftest.py").write_text(conftest)
    assert "4 passed" in run(project(tmp_path, "frozen_time"))


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no fork and no limit of descriptors")
def test_few_descriptors_and_a_fork(tmp_path):
    assert "2 passed" in run(project(tmp_path, "few_descriptors"))


@pytest.mark.parametrize(
    "way", ["option", pytest.param("ini", marks=pytest.mark.soak("a slower variant of a case that CI runs"))]
)
def test_pytest_can_choose_a_child_process(tmp_path, way):
    test = "import os\ndef test_it(klamm_session_cluster): assert klamm_session_cluster.nodes[1].pid != os.getpid()"
    (tmp_path / "test_it.py").write_text(test)
    (tmp_path / "pytest.ini").write_text("[pytest]\n" + "klamm_process = true" * (way == "ini"))
    assert "1 passed" in run(tmp_path, *["--klamm-process"] * (way == "option"))


LATE = """
from clients import use
from klamm.testing import Cluster
with Cluster() as cluster:
    {}
    use(cluster)
    cluster.nodes[1].restart()
    {}
with Cluster() as cluster:
    use(cluster)
"""


@pytest.mark.parametrize(
    ("patch", "undo"),
    [
        pytest.param(
            "from pyfakefs.fake_filesystem_unittest import Patcher; Patcher().setUp()",
            "Patcher().tearDown()",
            marks=pytest.mark.soak("a slower variant of a case that CI runs"),
        ),
        pytest.param(
            "from gevent import monkey; monkey.patch_all()",
            "",
            marks=pytest.mark.skipif(find_spec("gevent") is None, reason="needs gevent"),
        ),
        pytest.param(
            "import time_machine; time_machine.travel(0, tick=False).start()",
            "",
            marks=pytest.mark.soak("a slower variant of a case that CI runs"),
        ),
    ],
    ids=["pyfakefs", "gevent", "time-machine"],
)
def test_a_library_that_is_imported_while_a_cluster_runs(tmp_path, patch, undo):
    shutil.copy(HERE / "clients.py", tmp_path)
    subprocess.run([sys.executable, "-c", LATE.format(patch, undo)], cwd=tmp_path, timeout=60, check=True)
