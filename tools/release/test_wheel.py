"""The wheel, built from the sdist, works with the lowest version of each dependency that it allows."""

import email
import json
import os
import pty
import shutil
import ssl
import subprocess
import sysconfig
import zipfile
from pathlib import Path
from urllib.request import Request, urlopen

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from packaging.version import Version

from compat.harness.kafka_jars import ROOT
from tools.release import installed_broker, wheels
from tools.release.platforms import PLATFORMS, this_platform
from tools.release.programs import Failed, run, uv
from tools.release.pythons import VERSIONS, python

HAS_COMPILER = shutil.which(os.environ.get("CC", "cc")) is not None


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("dist")
    uv("build", "--resolution", "lowest-direct", "--out-dir", folder, ROOT)
    (built,) = folder.glob("*.whl")
    return built


def requirements(wheel: Path) -> list[Requirement]:
    """Those that apply to this machine."""
    with zipfile.ZipFile(wheel) as archive:
        (name,) = (name for name in archive.namelist() if name.endswith(".dist-info/METADATA"))
        listed = map(Requirement, email.message_from_bytes(archive.read(name)).get_all("Requires-Dist", []))
    return [each for each in listed if each.marker is None or each.marker.evaluate({"extra": ""})]


def install_lowest(wheel: Path, folder: Path, without: tuple[str, ...] = ()) -> Path:
    """The folder with the programs of a new environment."""
    wanted = "\n".join(str(each) for each in requirements(wheel) if each.name not in without)
    options = ("pip", "install", "--python", folder / "bin/python")
    uv("venv", folder)
    uv(*options, "--resolution", "lowest-direct", "--only-binary", ":all:", "-r", "-", text=wanted)
    uv(*options, "--no-deps", wheel)
    return folder / "bin"


@pytest.fixture(scope="module")
def programs(wheel: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    return install_lowest(wheel, tmp_path_factory.mktemp("lowest"))


def test_the_content(wheel: Path, programs: Path) -> None:
    with zipfile.ZipFile(wheel) as archive:
        assert [name for name in archive.namelist() if not name.startswith("klamm")] == []
    is_native = run(programs / "python", "-Ic", "from klamm.native import IS_ON; print(IS_ON)")
    assert is_native.strip() == str(HAS_COMPILER)
    assert "produce" in run(programs / "klamm", "compat", "run", "--list", cwd=programs)


@pytest.mark.skipif(sysconfig.get_python_version() != VERSIONS[0], reason="the lowest versions are older than Python")
def test_the_lower_bounds_are_installed(wheel: Path, programs: Path) -> None:
    listed = json.loads(uv("pip", "list", "--python", programs / "python", "--format", "json"))
    installed = {canonicalize_name(package["name"]): Version(package["version"]) for package in listed}
    bounds = {
        canonicalize_name(requirement.name): Version(clause.version)
        for requirement in requirements(wheel)
        for clause in requirement.specifier
        if clause.operator == ">="
    }
    assert bounds.keys() == {canonicalize_name(requirement.name) for requirement in requirements(wheel)}
    assert {name: installed[name] for name in bounds} == bounds


def test_compressions_and_progress(programs: Path, tmp_path: Path) -> None:
    with installed_broker.broker([programs / "klamm"], tmp_path / "broker") as ready:
        installed_broker.send_all_compressions({"bootstrap.servers": ready["bootstrap_servers"]})
        assert ready["cluster_id"] in run(programs / "klamm", "cluster", "status", "-b", ready["bootstrap_servers"])
    terminal, errors = pty.openpty()
    try:
        verify = [str(programs / "klamm"), "log", "verify", str(tmp_path / "broker/data")]
        subprocess.run(verify, stdout=subprocess.DEVNULL, stderr=errors, env={"TERM": "xterm"}, check=True)
        os.set_blocking(terminal, False)
        assert b"checking" in os.read(terminal, 4096)
    finally:
        os.close(terminal)
        os.close(errors)


def test_compressions_without_their_usual_libraries(wheel: Path, tmp_path: Path) -> None:
    programs = install_lowest(wheel, tmp_path / "venv", without=("lz4", "zstandard", "crc32c", "uvloop"))
    with installed_broker.broker([programs / "klamm"], tmp_path / "broker") as ready:
        installed_broker.send_all_compressions({"bootstrap.servers": ready["bootstrap_servers"]})


def test_tokens_key_stores_and_principal_rules(programs: Path, tmp_path: Path) -> None:
    """klamm's commands read the PKCS12 stores of the preset. Only its rule makes the certificate that of `admin`."""
    for kinds in ("tls,oauth,acl", "mtls,acl"):
        with installed_broker.broker(
            [programs / "klamm"], tmp_path / kinds, "--secure", kinds, "--registry", "0"
        ) as ready:
            secure = tmp_path / kinds / "klamm-secure"
            client = ("-b", ready["bootstrap_servers"], "--command-config", secure / "client.properties")
            run(programs / "klamm", "topics", "create", "orders", *client)
            if "mtls" in kinds:
                context = ssl.create_default_context(cafile=secure / "ca.pem")
                context.load_cert_chain(secure / "client.pem", secure / "client.key")
                with urlopen(f"{ready['registry']}/subjects", context=context, timeout=30) as response:
                    assert json.load(response) == []


def test_values_by_schema(programs: Path, tmp_path: Path) -> None:
    schemas = {
        "avro": '{"type":"map", "values":{"type":"record", "name":"R", "fields":[{"name":"units", "type":"int"}]}}',
        "protobuf": 'syntax = "proto3"; import "google/type/money.proto"; message M { google.type.Money price = 1; }',
        "jsonschema": '{"properties": {"price": {"$ref": "#/definitions/any"}}, "definitions": {"any": {}}}',
    }
    value = {"price": {"units": 5}}
    with installed_broker.broker([programs / "klamm"], tmp_path / "broker", "--registry", "0", "--rest", "0") as ready:
        for kind, schema in schemas.items():
            body = json.dumps({"value_schema": schema, "records": [{"value": value}]}).encode()
            address, headers = (
                f"{ready['rest']}/topics/{kind}",
                {"Content-Type": f"application/vnd.kafka.{kind}.v2+json"},
            )
            urlopen(Request(address, body, headers), timeout=30).close()
            with urlopen(f"{address}/records", timeout=30) as response:
                assert json.load(response)["value"] == value


@pytest.mark.soak("downloads zig, which takes 400 MB")
def test_a_module_that_does_not_load_is_not_shipped(tmp_path: Path) -> None:
    (here,) = (platform for platform in PLATFORMS if platform[:2] == this_platform())
    (other,) = (platform for platform in PLATFORMS if platform.system == here.system and platform != here)
    with pytest.raises(Failed, match="ImportError"):
        wheels.native_wheel(other, python(here), tmp_path)
    assert list(tmp_path.iterdir()) == []
    assert [wheels.native_wheel(here, python(here), tmp_path)] == list(tmp_path.iterdir())
