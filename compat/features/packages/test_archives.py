"""Tests that each archive runs: natively, under qemu or under wine. macOS archives cannot run here and are only
inspected.
"""

import json
import re
import subprocess
import zipfile
import zlib
from pathlib import Path

import pytest

from compat.features.systems import wine
from compat.harness.kafka_jars import ROOT
from tools.release import archives, installed_broker
from tools.release.programs import run
from tools.release.pythons import python

pytestmark = [
    pytest.mark.soak("builds the release archives"),
    pytest.mark.needs("micromamba", "unzip"),
    pytest.mark.timeout(3600),
]

IMPORT_ALL = """
import importlib, pkgutil, sys, klamm
from klamm import native
others = ("klamm.system.posix" if sys.platform == "win32" else "klamm.system.windows",
          "klamm.testing.plugin", "klamm.explore.under_pytest.")  # these run inside pytest
for module in pkgutil.walk_packages(klamm.__path__, "klamm."):
    if not module.name.endswith("__main__") and not module.name.startswith(others):
        importlib.import_module(module.name)
import bz2, ctypes, lzma, ssl, uuid, rich.progress, rich.table
print(native.IS_ON)
"""
SCHEMAS = {
    "avsc": '{"type": "record", "name": "A", "fields": [{"name": "id", "type": "int"}]}',
    "json": '{"type": "object", "properties": {"id": {"type": "integer"}}}',
    "proto": 'syntax = "proto3"; import "google/type/money.proto"; message A { int32 id = 1; }',
}


def unpacked(archive, tmp_path):
    place = tmp_path / "a földer"
    run("unzip", "-q", archive, "-d", place)
    return place / archive.stem


def interpreter(name, root):
    if name == "linux-x86_64":
        return [root / "python/bin/python3"]
    emulated = python(archives.TARGETS[name][0]).command
    run(ROOT / ".ci/need", "/usr/aarch64-linux-gnu/lib/libgcc_s.so.1:libgcc-s1-arm64-cross")
    return (
        [*emulated[:-1], root / "python/bin/python3"]
        if name == "linux-arm64"
        else wine.command(root / "python/python.exe")
    )


@pytest.mark.parametrize("name", ["linux-x86_64", "linux-arm64", "windows-x86_64"])
def test_it_has_all_that_klamm_uses(archive_for, tmp_path, name):
    command = interpreter(name, unpacked(archive_for(name), tmp_path))
    assert run(*command, "-c", IMPORT_ALL, cwd=tmp_path).strip() == "True"
    klamm = [*command, "-m", "klamm"]
    with installed_broker.broker(klamm, tmp_path / "plain", "--registry", "0") as ready:
        servers = ["-b", ready["bootstrap_servers"]]
        installed_broker.send_all_compressions({"bootstrap.servers": servers[1]})
        for kind, text in SCHEMAS.items():
            options = [kind, *servers, "--registry", ready["registry"]]
            (tmp_path / (file := f"a.{kind}")).write_text(text)
            run(*klamm, "topics", "create", kind, *servers)
            run(*klamm, "produce", *options, "--value-schema", file, cwd=tmp_path, text='{"id": 7}\n')
            assert json.loads(run(*klamm, "consume", *options, "--from-beginning", "--exit")) == {"id": 7}
        assert "healthy" in run(*klamm, "cluster", "status", *servers)
    with subprocess.Popen([*klamm, "embed"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as embedded:
        embedded.stdin.write(b'{"secure": "tls,scram,acl", "brokers": 3}\n')
        embedded.stdin.flush()
        settings = json.loads(embedded.stdout.readline())["client_config"]
        settings["ssl.ca.location"] = wine.on_linux(settings["ssl.ca.location"])
        installed_broker.send_all_compressions(settings)
    assert embedded.returncode == 0


def test_by_hand_beside_another_python_and_without_a_network(archive, tmp_path, without_python):
    root = unpacked(archive, tmp_path)
    before = {path: path.stat().st_mtime_ns for path in root.rglob("*")}
    (tmp_path / "kafka-topics").symlink_to(root.relative_to(tmp_path) / "klamm")
    (tmp_path / "json.py").write_text("raise SystemExit('a module of the user')")
    script = """
        "$0" start --brokers 2 --memory & "$0" ready --brokers 2 --timeout 200 &&
        ./kafka-topics --bootstrap-server localhost:9092 --create --topic orders; kill $!; wait $!"""
    variables = [f"PATH={without_python['PATH']}", "PYTHONHOME=/nowhere", f"PYTHONPATH={tmp_path}"]
    isolated = ["unshare", "--net", "--map-root-user", "sh", "-c", 'ip link set lo up && exec "$@"', "-"]
    assert "Created topic orders" in run(
        *isolated, "env", "-i", *variables, "sh", "-c", script, root / "klamm", cwd=tmp_path
    )
    assert {path: path.stat().st_mtime_ns for path in root.rglob("*")} == before


@pytest.mark.parametrize("name", archives.TARGETS)
def test_its_list_and_its_licences(archive_for, name):
    path = archive_for(name)
    assert path.stat().st_size <= 35_000_000
    with zipfile.ZipFile(path) as archive:
        files = {entry: archive.read(entry) for entry in archive.namelist()}
    listed = [f"{len(data)} {zlib.crc32(data):08x} {entry}" for entry, data in files.items()]
    assert Path(f"{path}.files").read_text().splitlines() == listed
    assert len({entry.lower() for entry in files}) == len(files)
    named = re.findall(r"^  (\S+) [0-9]\S*: (.*)$", files[f"{path.stem}/README.txt"].decode(), re.M)
    assert {"python", "openssl", "klamm", "cryptography"} <= {package for package, _ in named}
    assert {package for package, _ in named} == {
        entry.split("/")[2] for entry in files if entry.split("/")[1] == "licenses"
    }
    assert not [package for package, licence in named if re.search(r"\bGPL", licence)]


@pytest.mark.parametrize("processor", ["arm64", "x86_64"])
def test_the_programs_for_macos_find_their_libraries(archive_for, tmp_path, processor):
    run(ROOT / ".ci/need", "llvm-objdump:llvm")
    root = unpacked(archive_for(f"macos-{processor}"), tmp_path)
    programs = [root / "python/bin/python3", *root.rglob("*.so"), *root.rglob("*.dylib")]
    assert len(programs) > 50
    for program in programs:
        headers = run("llvm-objdump", "--macho", f"--arch={processor}", "--private-headers", program)
        assert "LC_CODE_SIGNATURE" in headers or processor == "x86_64", program
        folders = [
            Path(path.replace("@loader_path", str(program.parent)))
            for path in re.findall(r" path (.+) \(offset", headers)
        ]
        for library in re.findall(r"LC_LOAD_DYLIB\n.*\n +name (.+) \(offset", headers):
            places = [
                library.replace("@rpath", str(folder)).replace("@loader_path", str(program.parent))
                for folder in folders or [""]
            ]
            assert library.startswith(("/usr/lib/", "/System/")) or any(Path(each).is_file() for each in places), (
                program,
                library,
            )
