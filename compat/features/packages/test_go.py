"""Tests the Go module in clients/go from a separate project, with the unpacked archive on PATH. `-s` prints
measurements.
"""

import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from compat.harness.kafka_jars import ROOT
from compat.harness.waiting import wait_until
from klamm import __version__
from tools.release.programs import run

MODULE = ROOT / "clients/go"


def test_the_version_is_that_of_klamm():
    assert f'const Version = "{__version__}"' in (MODULE / "cluster.go").read_text()


def is_running(pid):
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    return True


@pytest.fixture(scope="module")
def project(archive, without_python, tmp_path_factory):
    folder = tmp_path_factory.mktemp("go")
    run("unzip", "-q", archive, "-d", folder)
    shutil.copytree(MODULE, folder / "klamm-go")
    shop = shutil.copytree(Path(__file__).with_name("go"), folder / "shop")
    run("go", "mod", "edit", "-replace=klamm.dev/klamm/clients/go=../klamm-go", cwd=shop)
    place = {"cwd": shop, "env": without_python | {"PATH": f"{without_python['PATH']}:{folder / archive.stem}"}}
    subprocess.run(["go", "test", "-c"], check=True, **place)
    return place


@pytest.mark.soak("builds the release archives")
@pytest.mark.needs("go", "unzip")
@pytest.mark.timeout(1200)
class TestProject:
    def test_a_first_record_and_three_recipes(self, project):
        subprocess.run(["./shop.test", "-test.v", "-test.skip=Timed"], check=True, **project)

    def test_each_test_has_its_own_cluster_and_stops_it(self, project):
        output = subprocess.check_output(["./shop.test", "-test.run=Timed", "-test.count=5"], text=True, **project)
        runs = [json.loads(line) for line in output.splitlines()[:-1]]
        pids = {each["pid"] for each in runs}
        assert len(pids) == 5
        wait_until(lambda: not any(map(is_running, pids)), "the clusters' processes have exited")
        times = sorted(each["ms"] for each in runs)
        print(f"first record after {times} ms, load {os.getloadavg()[0]:.0f}")

    def test_ten_at_once_are_killed_and_leave_nothing(self, project):
        place = project | {"env": project["env"] | {"STAY": "1"}, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        tests = [subprocess.Popen(["./shop.test", "-test.run=Timed"], **place) for _ in range(10)]
        try:
            assert len({json.loads(test.stdout.readline())["pid"] for test in tests}) == 10
        finally:
            for test in tests:
                test.kill()
        # klamm has the standard error of its test, so this waits for its end.
        assert [test.communicate(timeout=120) for test in tests] == [(b"", b"")] * 10
