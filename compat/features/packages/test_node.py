"""Tests the package in clients/node from a separate project, installed from tarballs without Python.

`-s` prints measurements.
"""

import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from compat.harness.kafka_jars import ROOT
from klamm import __version__
from tools.release.programs import run

PACKAGE = ROOT / "clients/node"
READ_ONLY = ["--mount", "--map-root-user", "sh", "-c", '"$0" --bind -o ro "$1" "$1" && shift && exec "$@"']


def test_the_version_is_that_of_klamm():
    assert json.loads((PACKAGE / "package.json").read_text())["version"] == __version__


@pytest.fixture(scope="module")
def shop(archive, tmp_path_factory):
    folder = tmp_path_factory.mktemp("node")
    for file in archive, Path(f"{archive}.files"):
        shutil.copy(file, folder)
    run("node", PACKAGE / "pack.js", folder)
    shop = shutil.copytree(Path(__file__).with_name("node"), folder / "a shöp")
    install = ["npm", "install", "--ignore-scripts", "--no-audit", "--no-fund"]
    run(*install, "--prefer-offline", cwd=shop)
    run(*install, "--offline", "--save-dev", *folder.glob("*.tgz"), cwd=shop)
    return shop


@pytest.fixture
def project(shop, without_python, tmp_path):
    """With an empty cache."""
    (tmp_path / "cache").mkdir()
    return {"cwd": shop, "env": without_python | {"KLAMM_CACHE": str(tmp_path / "cache"), "TMPDIR": str(tmp_path)}}


def first_record_ms(project, *prefix):
    return json.loads(subprocess.check_output([*prefix, "node", "timed.mjs"], **project))["ms"]


def sizes(cache):
    files = [path for path in cache.glob("archives/*/**/*") if path.is_file()]
    return {"/".join(path.relative_to(cache).parts[2:]): path.stat().st_size for path in files}


def change_times(cache):
    return {path: path.stat().st_ctime_ns for path in cache.glob("archives/*/**/*") if path.is_file()}


def listed(archive):
    rows = [line.split(" ", 2) for line in Path(f"{archive}.files").read_text().splitlines()]
    return {name: int(size) for size, _, name in rows}


@pytest.mark.soak("builds the release archives")
@pytest.mark.needs("node", "npm", "unshare")
@pytest.mark.timeout(1200)
class TestProject:
    def test_a_first_record_and_three_recipes_in_the_runners(self, project):
        subprocess.run(["node", "--test", "first.test.mjs", "recipes.test.mjs"], check=True, **project)
        subprocess.run(["node_modules/.bin/jest"], check=True, **project)
        subprocess.run(["node_modules/.bin/vitest", "run"], check=True, **project)

    def test_only_the_first_start_unpacks_the_archive(self, project, archive, tmp_path):
        cache = tmp_path / "cache"
        first_ms = first_record_ms(project)
        assert sizes(cache) == listed(archive)
        unpacked = change_times(cache)
        second_ms = first_record_ms(project)
        assert change_times(cache) == unpacked
        assert not list(tmp_path.glob("klamm-*/archives"))
        print(f"first record after {first_ms} ms with unpacking, then after {second_ms} ms")

    def test_ten_at_once_on_an_empty_cache_are_killed_and_leave_nothing(self, project, archive, tmp_path):
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        tests = [subprocess.Popen(["node", "timed.mjs", "stay"], **project, **pipes) for _ in range(10)]
        try:
            lines = [json.loads(test.stdout.readline()) for test in tests]
        finally:
            for test in tests:
                test.kill()
        print(f"the last of ten had its record after {max(line['ms'] for line in lines)} ms")
        # klamm has the standard error of its test, so this waits for its end.
        assert [test.communicate(timeout=120) for test in tests] == [(b"", b"")] * 10
        assert sizes(tmp_path / "cache") == listed(archive)

    def test_a_cache_that_is_read_only_or_half_unpacked(self, project, archive, tmp_path):
        cache = tmp_path / "cache"
        read_only = [shutil.which("unshare"), *READ_ONLY, shutil.which("mount"), cache]
        first_record_ms(project)
        first_record_ms(project, *read_only)
        assert not list(tmp_path.glob("klamm-*/archives"))
        files = sorted(path for path in cache.glob("archives/*/**/*") if path.is_file())
        for path in files[::2]:
            path.unlink()
        os.truncate(max(files[1::2], key=os.path.getsize), 1000)
        first_record_ms(project, *read_only)
        assert [sizes(path.parent) for path in tmp_path.glob("klamm-*/archives")] == [listed(archive)]
        first_record_ms(project)
        assert sizes(cache) == listed(archive)
