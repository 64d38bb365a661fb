"""Finds the user's container engine, and decides whether klamm can use it."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from typing import Final

from klamm.cli.testcontainers import HOST_VARIABLES, user_properties
from klamm.kproto.request import LOOPBACK
from klamm.testcontainers.options import Options
from klamm.testcontainers.real_engine import RealEngine, find_address

_FORWARDS_PORTS: Final = re.compile(r"/(\.?colima|\.rd|rancher-desktop)/")
"""The sockets of Colima and Rancher Desktop. Both also forward their virtual machine's ports to localhost."""


async def find_engine(options: Options, environ: Mapping[str, str]) -> tuple[RealEngine | None, str]:
    """Return the engine, or None and the reason. Call this before the endpoint listens, or it could find itself."""
    problem = ""
    for address in _candidates(options, environ):
        engine = RealEngine(address)
        problem = await engine.problem(environ) or _port_problem(address, environ)
        is_chosen_by_user = bool(options.docker_host)
        if engine.is_klamm and not is_chosen_by_user:
            problem = f"{address} is another klamm"
        if not problem:
            return engine, ""
        if engine.is_klamm and address == environ.get("DOCKER_HOST"):
            # The user's shell is set up for a klamm with `--socket`. Search again as if DOCKER_HOST were not set.
            return await find_engine(options, {**environ, "DOCKER_HOST": ""})
    return None, problem


def _candidates(options: Options, environ: Mapping[str, str]) -> list[str]:
    if options.docker_host:
        return [options.docker_host]
    named = environ.get("DOCKER_HOST", "")
    if named and not _is_own(named, options):
        return [named]
    usual = find_address({**environ, "DOCKER_HOST": ""})
    in_file = user_properties(environ).get("docker.host")
    return [in_file, usual] if in_file else [usual]


def _is_own(address: str, options: Options) -> bool:
    return options.socket is not None and _path_of(address) == os.path.realpath(options.socket)


def _port_problem(address: str, environ: Mapping[str, str]) -> str:
    """Return why tests that use localhost for klamm's containers would not reach the engine's, or ""."""
    if _FORWARDS_PORTS.search(_path_of(address)):
        return ""
    for name in HOST_VARIABLES:
        host = environ.get(name)
        if host and host not in LOOPBACK:
            return f"{name} says that its ports are on {host}, and klamm's are on localhost"
    return ""


def _path_of(address: str) -> str:
    return os.path.realpath(address.removeprefix("unix://")) if address.startswith("unix://") else ""
