"""Runs `test_main_paths.py` on exFAT, which ignores case and has no permissions. Mounting it needs root."""

import subprocess
import sys
from contextlib import ExitStack

import pytest

from compat.harness.kafka_jars import ROOT

pytestmark = [pytest.mark.soak("installs and mounts exFAT"), pytest.mark.timeout(1800)]


def run(*command):
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout.strip()


@pytest.fixture
def exfat(tmp_path):
    run(ROOT / ".ci/need", "mount.exfat-fuse:exfat-fuse", "mkfs.exfat:exfatprogs", "losetup:mount")
    image, mounted = tmp_path / "image", tmp_path / "mounted"
    mounted.mkdir()
    with ExitStack() as undo:
        run("truncate", "-s", "1G", image)
        undo.callback(image.unlink)
        run("mkfs.exfat", "-c", "4K", image)
        device = run("losetup", "--find", "--show", image)
        undo.callback(run, "losetup", "--detach", device)
        run("mount.exfat-fuse", device, mounted)
        undo.callback(run, "umount", mounted)
        yield mounted


def test_the_main_paths(exfat):
    (exfat / "A").touch()
    assert (exfat / "a").exists()
    tests = "compat/features/systems/test_main_paths.py"
    print(run(sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "--soak", tests, f"--basetemp={exfat}/tests"))
