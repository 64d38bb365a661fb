"""The wheel, built from the sdist, works with the lowest version of each dependency that it allows.

It can also be installed into a project with older libraries, without changing them.
"""

import email
import json
import os
import pty
import re
import shutil
import ssl
import subprocess
import sys
import sysconfig
import zipfile
from pathlib import Path
from urllib.request import Request, urlopen

import pytest
from cryptography.hazmat.primitives import serialization
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from packaging.version import Version

from compat.harness.kafka_jars import ROOT
from klamm.presets.certificates import certificates
from tools.release import installed_broker, wheels
from tools.release.platforms import PLATFORMS, this_platform
from tools.release.programs import PINNED, Failed, run, uv
from tools.release.pythons import VERSIONS, python

HAS_COMPILER = shutil.which(os.environ.get("CC", "cc")) is not None
OLDER_LIBRARIES = (
    "pyopenssl==24.3.0", "cryptography==44.0.0", "opentelemetry-proto==1.30.0", "protobuf==5.29.2",
    "ruamel.yaml==0.18.6", "ruamel.yaml.clib==0.2.12", "pytest==8.3.4", "pluggy==1.5.0",
)  # fmt: skip
OLDER_PROJECTS_TEST = """
import pytest
from OpenSSL import SSL
from opentelemetry.proto.trace.v1.trace_pb2 import Span
from ruamel.yaml import YAML

@pytest.mark.klamm(topics=["spans"], secure="tls")
def test_a_span(klamm_cluster):
    SSL.Context(SSL.TLS_METHOD).load_verify_locations(klamm_cluster.client_config["ssl.ca.location"])
    klamm_cluster.produce("spans", values=[Span(**YAML().load("name: tea")).SerializeToString()])
    assert [Span.FromString(record.value).name for record in klamm_cluster.records("spans")] == ["tea"]
"""
REDPANDA_TEST = """
import docker

engine = docker.from_env()
container = engine.containers.create("redpandadata/redpanda:v24.2.7", ["redpanda", "start", "--set=node_id=7"])
container.start()
assert any(b"Successfully started" in line for line in container.logs(stream=True))
"""


def upper_bounds(folder: Path) -> str:
    """Write constraints that exclude every release after the locked one, and return their URL."""
    path = folder / "upper-bounds.txt"
    path.write_text(re.sub(r"(?m)^([\w.-]+)==", r"\1<=", (PINNED / "development.txt").read_text()))
    return path.as_uri()


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("dist")
    uv("build", "--resolution", "lowest-direct", "--build-constraints", upper_bounds(folder), "--out-dir", folder, ROOT)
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
    uv("venv", folder)
    options = ("pip", "install", "--python", folder / "bin/python", "--constraints", upper_bounds(folder))
    uv(*options, "--resolution", "lowest-direct", "--only-binary", ":all:", "-r", "-", text=wanted)
    uv(*options, "--no-deps", wheel)
    return folder / "bin"


@pytest.fixture(scope="module")
def programs(wheel: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    return install_lowest(wheel, tmp_path_factory.mktemp("lowest"))


def versions(programs: Path) -> dict[str, Version]:
    listed = json.loads(uv("pip", "list", "--python", programs / "python", "--format", "json"))
    return {canonicalize_name(package["name"]): Version(package["version"]) for package in listed}


def test_the_content(wheel: Path, programs: Path) -> None:
    with zipfile.ZipFile(wheel) as archive:
        assert [name for name in archive.namelist() if not name.startswith("klamm")] == []
    is_native = run(programs / "python", "-Ic", "from klamm.native import IS_ON; print(IS_ON)")
    assert is_native.strip() == str(HAS_COMPILER)
    assert "produce" in run(programs / "klamm", "compat", "run", "--list", cwd=programs)


@pytest.mark.skipif(
    sysconfig.get_python_version() != VERSIONS[0], reason="not applicable: the lowest versions are older than Python"
)
def test_the_lower_bounds_are_installed(wheel: Path, programs: Path) -> None:
    installed = versions(programs)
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


def test_a_key_in_openssls_legacy_encryption(programs: Path, tmp_path: Path) -> None:
    key = serialization.load_pem_private_key(certificates(tmp_path, "localhost", "admin").client_key.read_bytes(), None)
    form, encryption = serialization.PrivateFormat.TraditionalOpenSSL, serialization.BestAvailableEncryption(b"word")
    pem = key.private_bytes(serialization.Encoding.PEM, form, encryption).decode()
    code = f"from klamm.server.security.tls.pem import private_key_in; print(private_key_in({pem!r}, 'word').key_size)"
    assert run(programs / "python", "-Ic", code) == "256\n"


def check_redpandas_yaml(programs: Path) -> None:
    run(programs / "klamm", "testcontainers", "--docker-host", "none", "--", sys.executable, "-c", REDPANDA_TEST)


def test_redpandas_yaml(programs: Path) -> None:
    check_redpandas_yaml(programs)


def check_values_by_schema(programs: Path, tmp_path: Path) -> None:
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


def test_values_by_schema(programs: Path, tmp_path: Path) -> None:
    check_values_by_schema(programs, tmp_path)


def older_project(folder: Path, *libraries: str) -> Path:
    """Return the folder with the programs of a new environment that has these libraries."""
    uv("venv", folder / ".venv")
    programs = folder / ".venv/bin"
    uv("pip", "install", "--python", programs / "python", "--constraints", upper_bounds(folder), "pip", *libraries)
    return programs


@pytest.mark.timeout(600)
def test_the_manuals_constraints_keep_what_a_new_library_would_upgrade(wheel: Path, tmp_path: Path) -> None:
    programs = older_project(tmp_path, "cffi==1.17.1")
    before = versions(programs)
    section = (ROOT / "docs/reference/platforms.md").read_text("utf-8").split("## Keeping your project's versions")[1]
    commands = section.split("```")[1].removeprefix("bash").replace("../klamm", f"--no-compile {wheel.as_uri()}")
    run("sh", "-ec", commands, cwd=tmp_path, env={"PIP_CONSTRAINT": upper_bounds(tmp_path)})
    assert before.items() < versions(programs).items()


@pytest.mark.timeout(600)
def test_a_plain_installation_keeps_a_projects_older_libraries(wheel: Path, tmp_path: Path) -> None:
    programs = older_project(tmp_path, *OLDER_LIBRARIES)
    before = versions(programs)
    run(programs / "pip", "install", "--no-compile", "--constraint", upper_bounds(tmp_path), wheel)
    assert before.items() < versions(programs).items()
    run(programs / "pip", "check")

    (tmp_path / "test_spans.py").write_text(OLDER_PROJECTS_TEST)
    assert "1 passed" in run(programs / "pytest", "-W", "error", cwd=tmp_path)
    check_values_by_schema(programs, tmp_path)
    check_redpandas_yaml(programs)


@pytest.mark.soak("downloads zig, which takes 400 MB")
def test_a_module_that_does_not_load_is_not_shipped(tmp_path: Path) -> None:
    (here,) = (platform for platform in PLATFORMS if platform[:2] == this_platform())
    (other,) = (platform for platform in PLATFORMS if platform.system == here.system and platform != here)
    with pytest.raises(Failed, match="ImportError"):
        wheels.native_wheel(other, python(here), tmp_path)
    assert list(tmp_path.iterdir()) == []
    assert [wheels.native_wheel(here, python(here), tmp_path)] == list(tmp_path.iterdir())
