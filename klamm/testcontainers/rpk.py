"""The commands of Redpanda's `rpk` that check a cluster and set up its topics.

The endpoint parses the command line, so that it can refuse the rest. A child process then runs the `Call`.
"""

from __future__ import annotations

import contextlib
import http.client
import json
import sys
import time
from collections.abc import Mapping, Sequence
from itertools import takewhile
from typing import Any, Final

from klamm.cli.client_access import access_from
from klamm.cli.connecting import PAUSE_S, open_client, parse_bootstrap
from klamm.client.blocking import Client, failure_text
from klamm.client.configs import TOPIC, alter_configs
from klamm.client.topics import create_topic, delete_topics, list_topics
from klamm.kproto import errors
from klamm.server.config.listener_settings import jaas_config
from klamm.system.addresses import real_address
from klamm.system.humanize import table_lines
from klamm.testcontainers.errors import Refused
from klamm.testcontainers.shell.arguments import option_list
from klamm.tuples import NamedTuple

CALL_VARIABLE: Final = "RPK_CALL"
"""The variable in which the child process gets its `Call`. Other users could read a password in a command line."""
HEALTH_PATH: Final = "/v1/cluster/health_overview"
CONFIG_PATH: Final = "/v1/cluster_config"
_TIMEOUT_S: Final = 15
_SETTINGS: Final = {
    "brokers": ("--brokers", "RPK_BROKERS", "REDPANDA_BROKERS"),
    "admin.hosts": ("--api-urls", "RPK_ADMIN_HOSTS", "REDPANDA_API_ADMIN_ADDRS"),
    "user": ("--user", "RPK_USER", "REDPANDA_SASL_USERNAME"),
    "pass": ("--password", "RPK_PASS", "REDPANDA_SASL_PASSWORD"),
    "sasl.mechanism": ("--sasl-mechanism", "RPK_SASL_MECHANISM", "REDPANDA_SASL_MECHANISM"),
}
"""The flag and the variables for each setting of `-X`."""
VARIABLES: Final = {variable: name for name, (_, *variables) in _SETTINGS.items() for variable in variables}
_FLAGS: Final = {flag: name for name, (flag, *_) in _SETTINGS.items()}
_SHORT: Final = {
    "-p": "--partitions", "-r": "--replicas", "-c": "--topic-config", "--config": "--topic-config",
    "-e": "--exit-when-healthy", "-w": "--watch", "-s": "--set", "-d": "--delete",
}  # fmt: skip
_ALIASES: Final = {"cluster metadata": "cluster info", "cluster status": "cluster info", "topic ls": "topic list"}
_COMMANDS: Final[Mapping[str, Sequence[str]]] = {
    "cluster config set": ("--no-confirm",),
    "cluster health": ("--exit-when-healthy", "--watch"),
    "cluster info": (),
    "topic alter-config": ("--set", "--delete", "--no-confirm"),
    "topic create": ("--partitions", "--replicas", "--topic-config", "--if-not-exists"),
    "topic delete": (),
    "topic describe": (),
    "topic list": ("--format",),
}
"""The commands and their own flags."""


class Call(NamedTuple):
    command: str
    operands: list[str]
    settings: dict[str, str]
    flags: dict[str, list[str]]


def parse(arguments: list[str], environ: Mapping[str, str], own_broker: str) -> Call:
    """Parse a command line. `own_broker` is the default address. Raises Refused."""
    # Name a missing command rather than one of its flags. Flags may also stand before or between a command's words.
    leading = list(takewhile(lambda word: not word.startswith("-"), arguments))
    if not any(name.split()[: len(leading)] == leading for name in _COMMANDS):
        _command(leading)
    own = "partitions= replicas= topic-config= config= if-not-exists exit-when-healthy watch set= delete= no-confirm"
    names = [*own.split(), "format=", *(f"{flag[2:]}=" for flag in _FLAGS)]
    found, rest = option_list(["rpk", *arguments], "X:p:r:c:s:d:ew", *names)
    command = _command(rest)
    settings = {"brokers": own_broker, "admin.hosts": "localhost", "sasl.mechanism": "SCRAM-SHA-256", "pass": ""}
    settings |= {name: environ[variable] for variable, name in VARIABLES.items() if variable in environ}
    flags: dict[str, list[str]] = {}
    for option, value in found:
        flag = _SHORT.get(option, option)
        if flag == "-X":
            name, _, setting = value.partition("=")
            if name not in _SETTINGS:
                raise Refused(f"klamm's containers cannot run `rpk` with -X {name[:30]}")
            settings[name] = setting
        elif flag in _FLAGS:
            settings[_FLAGS[flag]] = value
        elif flag in _COMMANDS[command]:
            flags.setdefault(flag, []).append(value.removeprefix("="))
        else:
            raise Refused(f"klamm's containers cannot run `rpk {command}` with {option}")
    if "--watch" in flags and "--exit-when-healthy" not in flags:
        raise Refused("klamm's containers can run `rpk cluster health --watch` only with --exit-when-healthy")
    if not set(flags.get("--format", ())) <= {"json", "text"}:
        raise Refused("klamm's containers can run `rpk topic list` only with --format json or text")
    return Call(command, rest[len(command.split()) :], settings, flags)


def _command(words: list[str]) -> str:
    name = " ".join(words[: 3 if words[:2] == ["cluster", "config"] else 2])
    if name not in _COMMANDS and name not in _ALIASES:
        raise Refused(f"klamm's containers cannot run `rpk {name}`: use a Kafka client instead")
    return _ALIASES.get(name, name)


def run(call: Call) -> int:
    try:
        if call.command == "cluster health":
            return _health(call)
        if call.command == "cluster config set":
            _set_properties(call)
            return 0
        with _connect(call.settings) as client:
            if call.command == "cluster info":
                _print_cluster(client)
            if call.command in ("cluster info", "topic list"):
                _print_topics(client, call.operands, is_json=call.flags.get("--format", [])[-1:] == ["json"])
                return 0
            if not call.operands:
                raise ValueError("requires at least 1 topic")
            if call.command == "topic describe":
                _print_summaries(client, call.operands)
                return 0
            return _change_topics(client, call)
    except (errors.KafkaError, errors.ProtocolError, http.client.HTTPException, OSError, ValueError) as error:
        print(f"rpk {call.command}: {failure_text(error)}", file=sys.stderr)
        return 1


def _with_ports(hosts: str, port: int) -> str:
    names = [each.removeprefix("http://") for each in hosts.split(",")]
    return ",".join(name if ":" in name else f"{name}:{port}" for name in names)


def _connect(settings: Mapping[str, str]) -> Client:
    login = {}
    if "user" in settings:
        mechanism = settings["sasl.mechanism"].upper()
        if mechanism not in ("SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"):
            raise ValueError(f"the SASL mechanism {mechanism} is not supported")
        login = {
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": mechanism,
            "sasl.jaas.config": jaas_config(mechanism, {"username": settings["user"], "password": settings["pass"]}),
        }
    return open_client(parse_bootstrap(_with_ports(settings["brokers"], 9092)), access_from(login), _TIMEOUT_S, "rpk")


def _ask_admin_api(call: Call, method: str, path: str, body: object = None) -> Any:
    """Ask the Admin API, as rpk does. That needs no login for Kafka's API."""
    address = parse_bootstrap(_with_ports(call.settings["admin.hosts"], 9644))[0]
    with contextlib.closing(http.client.HTTPConnection(*real_address(*address), timeout=_TIMEOUT_S)) as connection:
        connection.request(method, path, None if body is None else json.dumps(body, default=str))
        response = connection.getresponse()
        if response.status != 200:
            reason = response.read(500).decode(errors="replace").strip()
            raise ValueError(f"the Admin API has responded with status {response.status}: {reason}")
        return json.load(response)


def _set_properties(call: Call) -> None:
    """Set cluster properties, which are given as `NAME VALUE`, or each as `NAME=VALUE`. The values are YAML."""
    from ruamel.yaml import YAML
    from ruamel.yaml.error import YAMLError

    words = call.operands
    if len(words) == 2 and "=" not in words[0]:
        words = ["=".join(words)]
    if not words or not all("=" in word for word in words):
        raise ValueError("requires NAME VALUE or NAME=VALUE")
    try:
        values = {name: YAML(typ="safe", pure=True).load(text) for name, text in (word.split("=", 1) for word in words)}
    except YAMLError:
        raise ValueError("a value is not valid YAML") from None
    _ask_admin_api(call, "PUT", CONFIG_PATH, {"upsert": values, "remove": []})
    print("Successfully updated configuration.")


def _health(call: Call) -> int:
    while True:
        health = _ask_admin_api(call, "GET", HEALTH_PATH)
        if health["is_healthy"] or "--exit-when-healthy" not in call.flags:
            break
        time.sleep(PAUSE_S)
    print("CLUSTER HEALTH OVERVIEW\n=======================")
    _print_table(
        ("Healthy:", json.dumps(health["is_healthy"])),
        ("Unhealthy reasons:", health["unhealthy_reasons"]),
        ("Controller ID:", health["controller_id"]),
        ("All nodes:", health["all_nodes"]),
        ("Nodes down:", health["nodes_down"]),
    )
    return 0 if health["is_healthy"] else 1


def _print_cluster(client: Client) -> None:
    metadata = client.metadata()
    print(f"CLUSTER\n=======\nredpanda.{metadata.cluster_id}\n\nBROKERS\n=======")
    rows = []
    for broker in metadata.brokers:
        mark = "*" if broker.node_id == metadata.controller_id else ""
        rows.append((f"{broker.node_id}{mark}", broker.host, broker.port))
    _print_table(("ID", "HOST", "PORT"), *rows)
    print("\nTOPICS\n======")


def _print_topics(client: Client, names: list[str], *, is_json: bool) -> None:
    topics = [topic for topic in client.run(list_topics(names or None)) if names or not topic.is_internal]
    rows = [(topic.name, len(topic.partitions), topic.replication_factor) for topic in topics]
    if is_json:
        objects = [dict(zip(("name", "partitions", "replicas"), row, strict=True)) for row in rows]
        print(json.dumps(objects, separators=(",", ":")))
    else:
        _print_table(("NAME", "PARTITIONS", "REPLICAS"), *rows)


def _print_summaries(client: Client, names: list[str]) -> None:
    for each in client.run(list_topics(names)):
        print("SUMMARY\n=======")
        _print_table(("NAME", each.name), ("PARTITIONS", len(each.partitions)), ("REPLICAS", each.replication_factor))


def _change_topics(client: Client, call: Call) -> int:
    """Create, alter or delete each topic, and print the results."""
    partitions = int(call.flags.get("--partitions", ["-1"])[-1])
    replicas = int(call.flags.get("--replicas", ["-1"])[-1])
    entries = [entry.partition("=") for entry in call.flags.get("--topic-config", []) + call.flags.get("--set", [])]
    for key, separator, _ in entries:
        if not separator:
            raise ValueError(f"the topic setting {key!r} needs the form NAME=VALUE")
    config = [(key, value) for key, _, value in entries]
    status = 0
    results = dict.fromkeys(call.operands, "OK")
    for name in results:
        try:
            if call.command == "topic create":
                client.run(create_topic(name, partitions=partitions, replication_factor=replicas, config=config))
            elif call.command == "topic alter-config":
                client.run(
                    alter_configs(TOPIC, name, [*config, *dict.fromkeys(call.flags.get("--delete", ())).items()])
                )
            else:
                client.run(delete_topics([name]))
        except errors.KafkaError as error:
            if error.code == errors.TOPIC_ALREADY_EXISTS and "--if-not-exists" in call.flags:
                results[name] = "OK (topic already exists)"
            else:
                results[name] = str(error)
                status = 1
    _print_table(("TOPIC", "STATUS"), *results.items())
    return status


def _print_table(*rows: Sequence[object]) -> None:
    print(*table_lines(rows), sep="\n")
