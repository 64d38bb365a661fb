"""Tests the parts of the installation and of a release that need no archive."""

import json
import os
import shutil
import subprocess
import sys
import tarfile
import zipfile

import pytest
from packaging.requirements import Requirement

from klamm import __version__
from tools import install
from tools.release import central, pins
from tools.release.platforms import TARGETS
from tools.release.programs import PINNED, ROOT, Failed, run


def test_the_pins_satisfy_the_dependencies():
    lines = (PINNED / "dependencies.txt").read_text().splitlines()[1:]
    machine = {"python_version": "3.11", "python_full_version": "3.11.0"}
    applying = lambda texts: [r for r in map(Requirement, texts) if not r.marker or r.marker.evaluate(machine)]  # noqa: E731
    pinned = {each.name: next(iter(each.specifier)).version for each in applying(lines)}
    unmet = [each for each in applying(pins.requirements()) if pinned.get(each.name, "0") not in each.specifier]
    assert unmet == [], "run `python -m tools.release.pins dependencies`"


@pytest.mark.parametrize(
    "file", [".github/workflows/release.yml", "clients/node/lib/command.js", "clients/jvm/core/pom.xml",
             "clients/jvm/archive/pom.xml", "RELEASING.md"],
)  # fmt: skip
def test_every_archive_is_named(file):
    assert [name for name in TARGETS if name not in (ROOT / file).read_text()] == []


def test_no_system_package_is_installed_unasked(tmp_path):
    (tmp_path / "bash").symlink_to(shutil.which("bash"))
    done = subprocess.run([ROOT / ".ci/need", "absent:some"], env={"PATH": tmp_path}, capture_output=True, text=True)
    assert done.returncode == 1 and "packages some: install them, or set KLAMM_INSTALL_SYSTEM" in done.stderr


@pytest.mark.parametrize(
    ("language", "message"),
    [("node", "no package.json"), ("go", "no go.mod"), ("java", "needs mvn"), ("rust", "invalid choice: 'rust'")],
)
def test_the_installer_names_what_is_missing(tmp_path, language, message):
    command = [sys.executable, "-S", ROOT / "tools/install.py", language]  # -S: only the standard library
    done = subprocess.run(command, cwd=tmp_path, env={"PATH": ""}, capture_output=True, text=True)
    assert done.returncode and message in done.stderr and "Traceback" not in done.stderr
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize(
    ("files", "manager"),
    [
        ({"shop/yarn.lock": ""}, "yarn"),
        ({"shop/package.json": '{"packageManager": "pnpm@10.0.0"}'}, "pnpm"),
        ({"yarn.lock": "", "package.json": '{"workspaces": ["shop"]}'}, "yarn"),
        ({"pnpm-lock.yaml": "", "pnpm-workspace.yaml": ""}, "pnpm"),
        ({"yarn.lock": "", "package.json": "{}"}, "npm"),
    ],
)
def test_only_the_project_or_its_workspace_selects_the_package_manager(tmp_path, files, manager):
    (tmp_path / "shop").mkdir()
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    assert install.package_manager(tmp_path / "shop") == manager


def test_updating_the_program_for_go_deletes_only_its_own_files(tmp_path):
    folder = tmp_path / "installed"

    def unpack(text, *names):
        with zipfile.ZipFile(tmp_path / "k.zip", "w") as archive:
            for name in names:
                archive.writestr(f"k/{name}", text)
        (tmp_path / "k.zip.files").write_text("".join(f"{len(text)} 0 k/{name}\n" for name in names))
        install.unpack_program(tmp_path / "k.zip", folder)

    folder.mkdir()
    (folder / "klamm").write_text("mine")
    with pytest.raises(Failed, match="files that klamm has not installed"):
        unpack("old", "klamm")
    (folder / "klamm").unlink()
    unpack("old", "klamm", "lib/old", "gone/old")
    (folder / "lib/notes").write_text("mine")
    unpack("newer", "klamm", "new")
    (folder / "new").unlink()
    unpack("newer", "klamm", "new")
    left = {path.relative_to(folder).as_posix() for path in folder.rglob("*")}
    assert left == {"files", "klamm", "new", "lib", "lib/notes"} and (folder / "klamm").read_text() == "newer"


@pytest.mark.needs("node")
def test_only_the_published_package_depends_on_the_platforms(tmp_path, monkeypatch):
    def pack(*options):
        run("node", ROOT / "clients/node/pack.js", *options, tmp_path)
        with tarfile.open(tmp_path / f"klamm-{__version__}.tgz") as tarball:
            return json.load(tarball.extractfile("package/package.json"))

    for name in TARGETS:
        with pytest.raises(Failed, match="has no archive"):
            pack("--registry")
        for suffix in ("zip", "zip.files"):
            (tmp_path / f"klamm-{__version__}-{name}.{suffix}").touch()
    assert "optionalDependencies" not in pack() and set(pack()["peerDependencies"].values()) == {"*"}
    assert pack("--registry")["optionalDependencies"] == {f"klamm-{name}": __version__ for name in TARGETS}
    monkeypatch.setenv("KLAMM_REPOSITORY", "https://example.com/klamm")
    assert pack("--registry")["repository"]["url"] == "git+https://example.com/klamm.git"


@pytest.mark.needs("gpg", "gpgconf")
def test_the_bundle_for_central_is_complete_and_signed(tmp_path, tmp_path_factory, monkeypatch, request):
    home = tmp_path_factory.mktemp("gpg")
    monkeypatch.setenv("GNUPGHOME", os.fspath(home))
    monkeypatch.setenv("GPG_PASSPHRASE", "tea")
    request.addfinalizer(lambda: run("gpgconf", "--homedir", home, "--kill", "gpg-agent"))
    run("gpg", "--batch", "--pinentry-mode=loopback", "--passphrase=tea", "--quick-generate-key", "test", "ed25519")
    for name in ("k-1.pom", "k-1.jar", "k-1-sources.jar"):
        (tmp_path / name).write_text(name)
    with pytest.raises(Failed, match="k-1 has no javadoc jar"):
        central.bundle(tmp_path, tmp_path / "bundle.zip")
    (tmp_path / "k-1-javadoc.jar").touch()
    command = [sys.executable, "-m", "tools.release.central", tmp_path, tmp_path / "bundle.zip"]
    subprocess.run(command, cwd=ROOT, check=True)
    with zipfile.ZipFile(tmp_path / "bundle.zip") as bundle:
        assert len(bundle.namelist()) == 16
        run("gpg", "--verify", "-", tmp_path / "k-1.jar", text=bundle.read("k-1.jar.asc").decode())
