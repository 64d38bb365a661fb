"""Each test in `library_bugs/` reproduces a public bug: it fails before the library's fix, and passes after it."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

import pytest

from compat.harness.kafka_jars import ROOT, cache_dir, cache_lock
from tools.release.programs import uv

pytestmark = pytest.mark.soak("installs old releases of client libraries, and waits for them to hang")

FOLDER = Path(__file__).with_name("library_bugs")
MAX_LINES = 30


class Bug(NamedTuple):
    package: str
    broken: str
    fixed: str
    symptom: str


BUGS = {
    "librdkafka_4804.py": Bug("confluent-kafka", "2.6.1", "2.8.0", "not within 15 s: the second record"),
    "kafka_python_3165.py": Bug("kafka-python", "3.0.11", "3.0.12", "Timeout waiting for future"),
}


def installed(package, version):
    """Install a release into its own folder in the cache, and return that folder."""
    place = cache_dir() / f"library-{package}-{version}-{sys.implementation.cache_tag}"
    with cache_lock("library"):
        if not place.exists():
            with tempfile.TemporaryDirectory(dir=place.parent) as beside:
                built = Path(beside, package)
                uv("pip", "install", "--target", built, "--only-binary", ":all:", f"{package}=={version}")
                built.rename(place)
    return place


def run(name, package, version):
    path = os.pathsep.join([str(installed(package, version)), str(ROOT)])
    command = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "-c", os.devnull, "--noconftest"]
    command += ["--tb=short", "--timeout=90", FOLDER / name]
    return subprocess.run(command, env=os.environ | {"PYTHONPATH": path}, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("name", BUGS)
def test_fails_before_the_fix_and_passes_after_it(name):
    bug = BUGS[name]
    assert len((FOLDER / name).read_text("utf-8").splitlines()) <= MAX_LINES
    before, after = run(name, bug.package, bug.broken), run(name, bug.package, bug.fixed)
    assert before.returncode == pytest.ExitCode.TESTS_FAILED, before.stdout
    assert bug.symptom in before.stdout
    assert after.returncode == pytest.ExitCode.OK, after.stdout
