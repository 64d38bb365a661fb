"""`cub` and its successor `ub` from Confluent's images: wait for brokers and ports, and check environment variables."""

from __future__ import annotations

import argparse
import contextlib
import http.client
import os
import socket
import sys
import time
from collections.abc import Sequence

from klamm.cli.connecting import PAUSE_S, parse_bootstrap
from klamm.cli.kafka_tools.options import ToolError, client_access
from klamm.client.blocking import Unreachable
from klamm.system.addresses import real_address

_DEFAULT_BROKER = "localhost:9092"


def _parser(name: str) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(name, description="Wait for brokers and ports, and check variables.")
    commands = parser.add_subparsers(dest="command", required=True)
    kafka = commands.add_parser("kafka-ready", help="wait until the cluster has enough brokers")
    kafka.add_argument("expected_brokers", type=int, help="number of brokers")
    kafka.add_argument("timeout", type=float, help="seconds to wait")
    kafka.add_argument("--bootstrap_broker_list", "--bootstrap-servers", "-b", help=f"(default: {_DEFAULT_BROKER})")
    kafka.add_argument("--zookeeper_connect", "-z", help="not supported: use -b")
    kafka.add_argument("--config", "-c", metavar="FILE", help="a properties file with settings of the client")
    kafka.add_argument("--security-protocol", "-s", default="PLAINTEXT", help="others need --config")
    zookeeper = commands.add_parser("zk-ready", help="wait until a port is open")
    zookeeper.add_argument("connect_string", help="host:port, or several, separated by commas")
    zookeeper.add_argument("timeout", type=float, help="seconds to wait")
    registry = commands.add_parser("sr-ready", help="wait until a Schema Registry responds")
    registry.add_argument("host")
    registry.add_argument("port", type=int)
    registry.add_argument("timeout", type=float, help="seconds to wait")
    for command in ("ensure", "ensure-atleast-one"):
        ensure = commands.add_parser(command, help="check that an environment variable is set")
        ensure.add_argument("variables", nargs="+" if command != "ensure" else 1)
    return parser


def run(name: str, arguments: Sequence[str]) -> int:
    args = _parser(name).parse_args(arguments)
    try:
        if args.command == "kafka-ready":
            _await_kafka(args)
        elif args.command == "zk-ready":
            _await_port(args.connect_string, args.timeout)
        elif args.command == "sr-ready":
            _await_registry(args.host, args.port, args.timeout)
        elif not any(os.environ.get(variable) for variable in args.variables):
            raise ToolError(f"{' or '.join(args.variables)} is required: set the environment variable")
        return 0
    except (Unreachable, ValueError) as error:
        print(f"{name}: {error}", file=sys.stderr)
        return 1


def _await_kafka(args: argparse.Namespace) -> None:
    from klamm.cli.ready import await_brokers

    if args.zookeeper_connect:
        raise ToolError("-z is not supported: name the brokers with -b")
    if args.security_protocol.upper() != "PLAINTEXT" and not args.config:
        raise ToolError(f"--security-protocol {args.security_protocol} needs --config, with the client's settings")
    servers = parse_bootstrap(args.bootstrap_broker_list or _DEFAULT_BROKER)
    await_brokers(servers, args.expected_brokers, args.timeout, client_access(args.config))


def _await_registry(host: str, port: int, timeout_s: float) -> None:
    deadline = time.monotonic() + timeout_s
    while True:
        try:
            with contextlib.closing(http.client.HTTPConnection(*real_address(host, port), timeout=5)) as connection:
                connection.request("GET", "/config")
                response = connection.getresponse()
                if response.status == 200 and b"compatibilityLevel" in response.read():
                    return
                reason = f"the response with status {response.status} has no compatibility level"
        except (OSError, http.client.HTTPException) as error:
            reason = str(error)
        if time.monotonic() >= deadline:
            raise ToolError(f"no Schema Registry at {host}:{port} after {timeout_s:g} s: {reason}")
        time.sleep(PAUSE_S)


def _await_port(servers: str, timeout_s: float) -> None:
    addresses = parse_bootstrap(servers.partition("/")[0])
    deadline = time.monotonic() + timeout_s
    while True:
        for address in addresses:
            try:
                socket.create_connection(real_address(*address), timeout=5).close()
                return
            except OSError as error:
                reason = error
        if time.monotonic() >= deadline:
            raise ToolError(f"no connection to {servers} after {timeout_s:g} s: {reason}")
        time.sleep(PAUSE_S)
