"""The projects in jvm/ use the artifacts of a local build, outside of the checkout and without Python on PATH."""

import contextlib
import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

from compat.features.packages.jvm_builds import PROJECTS, copy_project, install, maven
from compat.harness.kafka_jars import ROOT
from compat.harness.waiting import wait_until
from klamm import __version__

NOBODY = 65534


def with_archive(test):
    return pytest.mark.soak("builds the release archives")(pytest.mark.needs("mvn")(pytest.mark.timeout(1800)(test)))


def test_the_version_is_that_of_klamm():
    poms = list((ROOT / "clients/jvm").glob("**/pom.xml"))
    found = [re.search(r"klamm-parent</artifactId>\s*<version>(.*?)<", pom.read_text())[1] for pom in poms]
    assert set(found) == {__version__}
    own = r"(?:klamm[\w-]*</artifactId>\s*<version>|dev\.klamm:[\w-]+:)([\d.]+)"
    for guide in ("java", "spring"):
        assert set(re.findall(own, (ROOT / f"docs/guides/{guide}.md").read_text())) == {__version__}


@pytest.fixture(scope="module")
def plain(archive, without_python, tmp_path_factory):
    """A copy of the plain project after its tests have run, and Maven's output."""
    install(tmp_path_factory.mktemp("jvm"), "core", archive.parent)
    copy = copy_project(PROJECTS / "plain", tmp_path_factory.mktemp("plain"))
    return copy, maven(copy, "test", environ=without_python | {"KLAMM_CACHE": str(tmp_path_factory.mktemp("cache"))})


@with_archive
def test_three_recipes(plain):
    assert "Tests run: 3, Failures: 0, Errors: 0, Skipped: 0" in plain[1]


class Programs:
    """Starts FirstRecord.java from a folder that other users can read."""

    def __init__(self, folder, environ, running):
        self.folder, self.cache, self.running = folder, folder / "cache", running
        self.environ = environ | {"KLAMM_CACHE": str(self.cache)}

    def start(self, **options):
        command = [Path(shutil.which("java")).resolve(), "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"]
        command += [f"-Djava.io.tmpdir={self.folder}/tmp", "-cp", "test-classes:*", "shop.FirstRecord"]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        return self.running.enter_context(
            subprocess.Popen(command, cwd=self.folder, env=self.environ, **pipes, **options)
        )

    def files(self):
        return {path: path.stat().st_size for path in self.cache.glob("archives/*/**/*") if path.is_file()}

    def protect(self):
        """Makes the cache read-only. Returns the options of `start` for a user to whom that applies."""
        subprocess.run(["chmod", "-R", "a-w", self.cache], check=True)
        return {"user": NOBODY, "group": NOBODY} if os.getuid() == 0 else {}


@pytest.fixture
def programs(plain, without_python):
    report = (plain[0] / "target/surefire-reports/TEST-shop.RecipesTest.xml").read_text()
    jars = re.findall(r'[^:"]+\.jar', re.search(r'"surefire.test.class.path" value=(".*?")', report)[1])
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as running:
        folder = Path(name)
        for jar in jars:
            shutil.copy(jar, folder)
        shutil.copytree(plain[0] / "target/test-classes", folder / "test-classes")
        (folder / "tmp").mkdir()
        (folder / "tmp").chmod(0o1777)
        folder.chmod(0o755)
        yield Programs(folder, without_python, running)


def broker_of(process):
    """The directory in /proc of its klamm, once that has a record."""
    assert re.fullmatch(rb"\d+ \d+\n", process.stdout.readline())
    for entry in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if f"\nPPid:\t{process.pid}\n" in (entry / "status").read_text():
                return entry
    raise AssertionError("the program has no child")


def program_of(process):
    return Path((broker_of(process) / "cmdline").read_text().partition("\0")[0])


def has_ended(entry):
    try:
        return "\nState:\tZ" in (entry / "status").read_text()
    except OSError:
        return True


def listed(archive):
    return sorted(int(line.split()[0]) for line in Path(f"{archive}.files").read_text().splitlines())


@with_archive
def test_ten_at_once_on_an_empty_cache(programs, archive):
    processes = [programs.start() for _ in range(10)]
    assert all(program_of(process).is_relative_to(programs.cache) for process in processes)
    assert sorted(programs.files().values()) == listed(archive)


@with_archive
def test_sigkill_while_unpacking_and_while_running(programs, archive):
    first = programs.start()
    wait_until(lambda: next(programs.cache.glob("*/*/*/python"), None), timeout_s=300)
    first.kill()
    first.wait()
    assert 0 < len(programs.files()) < len(listed(archive))
    second = programs.start()
    broker = broker_of(second)
    second.kill()
    wait_until(lambda: has_ended(broker))


@with_archive
@pytest.mark.parametrize("is_complete", [True, False])
def test_a_read_only_cache(programs, is_complete):
    python = program_of(programs.start())
    if not is_complete:
        (python.parents[2] / "README.txt").write_text("half")
    options = programs.protect()
    used = program_of(programs.start(**options))
    assert used.is_relative_to(programs.cache if is_complete else programs.folder / "tmp")
