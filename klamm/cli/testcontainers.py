"""`klamm testcontainers`: serves a Docker endpoint whose Kafka containers are klamm clusters."""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import re
import shutil
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from klamm.kproto.request import LOOPBACK
from klamm.server.config.broker_config import parse_overrides
from klamm.server.config.sources.profiles import PROFILES
from klamm.system.calls import SYSTEM
from klamm.system.foreground import run_in_foreground
from klamm.system.properties import PropertiesError, parse_properties
from klamm.system.text_files import AS_LATIN_1, read_text

_EPILOG: Final = """\
examples:
  klamm testcontainers -- pytest
  klamm testcontainers -- mvn test
  klamm testcontainers --socket ~/.klamm.sock --console
  klamm testcontainers --socket ~/.klamm.sock --skip-others --advertise-localhost
  klamm testcontainers --image registry.example.com/our-kafka=kafka -- go test ./..."""
HOST_VARIABLES: Final = ("TESTCONTAINERS_HOST_OVERRIDE", "TC_HOST")
"""The variables that tell Testcontainers where published ports are."""
_KINDS: Final = ("kafka", "redpanda", "zookeeper", "registry")
_REAL_ENGINE_VARIABLES: Final = ("DOCKER_CONTEXT", "DOCKER_TLS_VERIFY", "DOCKER_TLS", "DOCKER_CERT_PATH")
_DOCKER_STUB: Final = """\
#!/bin/sh
case "$1" in
  info | version | --version | ps) echo "Docker version 25.0.0, imitated by klamm testcontainers" ;;
  *) echo "klamm testcontainers: 'docker $1' needs Docker's command, which is not installed" >&2; exit 1 ;;
esac
"""
"""Stands in for the command `docker`, because some projects skip their tests if it is missing."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = _EPILOG
    parser.usage = (
        "klamm testcontainers [OPTION]... -- COMMAND [ARGUMENT]...\n"
        "       klamm testcontainers [OPTION]... --socket PATH"
    )
    parser.add_argument("words", nargs=argparse.REMAINDER, metavar="COMMAND", help="the command that runs the tests")
    parser.add_argument(
        "--socket",
        metavar="PATH",
        type=_socket,
        help="serve on this Unix socket, and keep its named volumes;\nwithout a command, serve until stopped",
    )
    parser.add_argument("--console", action="store_true", help="give each broker the web console, on loopback")
    parser.add_argument("--control", action="store_true", help="give each broker a control port, on loopback")
    parser.add_argument(
        "--skip-others",
        action="store_true",
        help="only report success for a Compose service,\nif neither klamm nor a container engine can run it",
    )
    parser.add_argument(
        "--advertise-localhost",
        action="store_true",
        help="give clients on this machine localhost and the published port,\n"
        "for a broker that advertises only an address such as kafka:9092",
    )
    parser.add_argument(
        "--image",
        metavar="NAME=KIND",
        type=_image,
        action="append",
        default=[],
        help=f"also imitate the image NAME, with any tag; can be repeated\nKIND is one of {', '.join(_KINDS)}",
    )
    parser.add_argument(
        "--profile",
        choices=sorted(PROFILES, reverse=True),
        help="the default settings of all brokers (default: test for a single broker)",
    )
    parser.add_argument(
        "--override",
        metavar="KEY=VALUE",
        action="append",
        default=[],
        help="set one setting in all brokers; can be repeated",
    )
    parser.add_argument(
        "--docker-host",
        metavar="URL",
        type=_docker_host,
        help="the container engine for other images, or none\n(default: DOCKER_HOST, or Docker's usual socket)",
    )


def _image(text: str) -> tuple[str, str]:
    name, _, kind = text.rpartition("=")
    if not name or kind not in _KINDS or re.search(r":[^/]*$", name):
        raise argparse.ArgumentTypeError(f"expected a name without a tag, `=`, and one of {', '.join(_KINDS)}")
    return name, kind


def _socket(text: str) -> str:
    path = text.removeprefix("unix://")
    if not path or "://" in path:
        raise argparse.ArgumentTypeError("expected the path of a file, such as ~/.klamm.sock")
    return os.path.abspath(os.path.expanduser(path))


def _docker_host(text: str) -> str:
    if text != "none" and not re.fullmatch(r"unix:///.+|tcp://[^/\[\]]+:[0-9]{1,5}", text):
        raise argparse.ArgumentTypeError("expected unix:///PATH, tcp://HOST:PORT or none")
    return text


def run(args: argparse.Namespace) -> int:
    command = args.words[1:] if args.words[:1] == ["--"] else args.words
    if problem := _problem(command, args.socket, os.environ):
        return _fail(problem, 2)
    try:
        overrides = parse_overrides(args.override)
    except ValueError as error:
        return _fail(str(error), 2)
    options = {
        "images": dict(args.image),
        "docker_host": args.docker_host,
        "profile": args.profile,
        "overrides": overrides,
        "socket": args.socket,
        "has_command": bool(command),
        "has_console": args.console,
        "has_control": args.control,
        "skips_others": args.skip_others,
        "advertises_localhost": args.advertise_localhost,
    }
    arguments = ["-P", "-m", "klamm.testcontainers", json.dumps(options)]
    if not command:
        os.execv(sys.executable, [sys.executable, *arguments])
    with SYSTEM.spawn_python(arguments, os.environ) as endpoint:
        assert endpoint.stdin is not None and endpoint.stdout is not None
        if not (line := endpoint.stdout.readline()):
            return _fail("the Docker endpoint did not start", 1)
        folder = Path(os.fsdecode(line.rstrip(b"\n")))
        try:
            status = run_in_foreground(command, _environment(folder, args.socket))
        except OSError as error:
            is_missing = isinstance(error, FileNotFoundError)
            status = _fail(f"cannot run {command[0]}: {error.strerror}", 127 if is_missing else 126)
        with contextlib.suppress(BrokenPipeError), endpoint.stdin:
            endpoint.stdin.write(b"%d\n" % status)
        if endpoint.wait():
            shutil.rmtree(folder, ignore_errors=True)
            return _fail("the Docker endpoint has ended too early, and its clusters with it", status or 1)
    return status


def _fail(message: str, status: int) -> int:
    print(f"klamm testcontainers: {message}", file=sys.stderr)
    return status


def _problem(command: list[str], socket: str | None, environ: Mapping[str, str]) -> str:
    """Return why the tests would not reach klamm, or ""."""
    if sys.platform == "win32":
        return "Windows is not supported: use WSL, or klamm's image"
    if not command and not socket:
        return "name the command that runs the tests, as in 'klamm testcontainers -- pytest', or pass --socket PATH"
    preferred = user_properties(environ).get("tc.host")
    if preferred and preferred != f"unix://{socket}":
        return "tc.host in ~/.testcontainers.properties overrides klamm's Docker endpoint: remove that line"
    return ""


def user_properties(environ: Mapping[str, str]) -> dict[str, str]:
    """Return the settings in `~/.testcontainers.properties`. The libraries themselves report a damaged file."""
    try:
        text = read_text(Path(environ.get("HOME", ""), ".testcontainers.properties"), errors=AS_LATIN_1)
        return {each.name: each.value.strip() for each in parse_properties(text)}
    except (OSError, PropertiesError):
        return {}


def _environment(folder: Path, socket: str | None) -> dict[str, str]:
    environ = {name: value for name, value in os.environ.items() if name not in _REAL_ENGINE_VARIABLES}
    environ["DOCKER_HOST"] = f"unix://{socket or folder / 'docker.sock'}"
    for name in HOST_VARIABLES:
        if environ.get(name) not in LOOPBACK:  # it is meant for the real engine
            environ.pop(name, None)
    # Inside a container, the libraries would otherwise look for the ports on its gateway.
    environ.setdefault("TESTCONTAINERS_HOST_OVERRIDE", "localhost")
    environ["TESTCONTAINERS_CONNECTION_MODE"] = "docker_host"
    if shutil.which("docker") is None:
        (folder / "bin").mkdir()
        (folder / "bin/docker").write_text(_DOCKER_STUB)
        (folder / "bin/docker").chmod(0o700)
        environ["PATH"] = f"{environ.get('PATH', os.defpath)}{os.pathsep}{folder}/bin"
    return environ
