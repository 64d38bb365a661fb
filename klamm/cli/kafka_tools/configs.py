"""`kafka-configs`: show and change the configs of topics, brokers, users, clients and groups."""

from __future__ import annotations

import argparse
import re
import sys
from collections.abc import Sequence
from itertools import zip_longest
from typing import Final

from klamm.cli.connecting import report
from klamm.cli.kafka_tools.client_configs import Entities, alter_clients, describe_clients
from klamm.cli.kafka_tools.options import CONNECTION_OPTIONS, ToolError, ToolParser, connect
from klamm.client.blocking import Client
from klamm.client.completeness import warn_if_down, warn_of_down_brokers
from klamm.client.configs import (
    BROKER,
    BROKER_DEFAULT_SOURCE,
    BROKER_SOURCE,
    GROUP,
    GROUP_SOURCE,
    SOURCES,
    TOPIC,
    TOPIC_SOURCE,
    Setting,
    alter_configs,
    configured_groups,
    describe_configs,
)
from klamm.client.topics import list_topics
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, ProtocolError

_KINDS: Final = ("topic", "client", "user", "broker", "ip", "group")
"""The entity kinds, in the order in which Kafka's tool reads their shorthand options, such as --topic."""
_WITH_DEFAULTS: Final = ("client", "user", "broker", "ip")
OPTIONS: Final = {
    **CONNECTION_OPTIONS,
    "describe": (None, "show settings"),
    "alter": (None, "change settings"),
    "entity-type": ("TYPE...", "topics, brokers, users, clients, ips or groups; users and clients can be combined"),
    "entity-name": ("NAME...", "the name for each type, such as the topic or the id of the broker"),
    "entity-default": (None, "instead of a name: the default of all brokers, users, clients or ips"),
    **{kind: ("NAME", f"short for --entity-type {kind}s --entity-name NAME") for kind in _KINDS},
    **{f"{kind}-defaults": (None, f"short for --entity-type {kind}s --entity-default") for kind in _WITH_DEFAULTS},
    "all": (None, "with --describe: all settings, with defaults"),
    "add-config": ("LIST", "settings to add, as in key=value,key=[value1,value2] or SCRAM-SHA-512=[password=secret]"),
    "add-config-file": ("FILE", "a properties file with settings to add"),
    "delete-config": ("LIST...", "settings to reset, separated by commas"),
    "force": (None, "has no effect"),
}
_RESOURCE_TYPES: Final = {"topics": TOPIC, "brokers": BROKER, "groups": GROUP}
_OWN_SOURCES: Final = {TOPIC: TOPIC_SOURCE, BROKER: BROKER_SOURCE, GROUP: GROUP_SOURCE}
_NOT_SUPPORTED: Final = ("client-metrics", "broker-loggers")
_COMMA: Final = re.compile(r",(?![^\[]*\])")
"""Matches a comma that is not inside square brackets."""


def run(name: str, arguments: Sequence[str]) -> int:
    text = "This tool helps to manipulate and describe entity config for a topic, broker, user, client, ip or group."
    parser = ToolParser(name, text, OPTIONS)
    # The nth name or default belongs to the nth --entity-type, so both options must end up in one list.
    args = parser.parse(["--entity-name=" if word == "--entity-default" else word for word in arguments])
    if args.describe == args.alter:
        parser.error("Command must include exactly one action: --describe, --alter")
    try:
        entities = _entities(args)
        kind, entity = next(iter(entities.items()))
        added, deleted = _changes(args) if args.alter else ({}, [])
        with connect(name, args.bootstrap_server, args.command_config) as client:
            if args.describe and kind in _RESOURCE_TYPES:
                _describe(client, kind, entity, show_all=args.all)
            elif args.describe:
                describe_clients(client, entities)
            elif kind in _RESOURCE_TYPES:
                changes = [*added.items(), *dict.fromkeys(deleted).items()]
                client.run(alter_configs(_RESOURCE_TYPES[kind], entity or "", changes))
            else:
                alter_clients(client, entities, added, deleted)
        if args.alter:
            what = f"config for {kind[:-1]} {entity}" if entity else f"default config for {kind} in the cluster"
            print(f"Completed updating {what}.")
        return 0
    except (KafkaError, OSError, ProtocolError) as error:
        shown = " ".join(re.sub("(password=).*", r"\1[hidden]", word) for word in arguments)
        print(f"Error while executing config command with args '{shown}'", file=sys.stderr)
        print(error.message if isinstance(error, KafkaError) else error, file=sys.stderr)
    except ValueError as error:
        print(error, file=sys.stderr)
    return 1


def _entities(args: argparse.Namespace) -> Entities:
    chosen = [(f"{kind}s", getattr(args, kind)) for kind in _KINDS if getattr(args, kind) is not None]
    chosen += [(f"{kind}s", "") for kind in _WITH_DEFAULTS if getattr(args, f"{kind}_defaults")]
    if not chosen and not args.entity_type:
        raise ToolError("At least one entity type must be specified")
    if len(args.entity_name) > len(args.entity_type):
        raise ToolError("More entity names specified than entity types")
    chosen += zip_longest(args.entity_type, args.entity_name)
    known = ", ".join(f"{kind}s" for kind in _KINDS)
    for kind, entity in chosen:
        if kind in _NOT_SUPPORTED:
            raise ToolError(f"--entity-type {kind} is not supported, only {known}")
        if kind not in known.split(", "):
            raise ToolError(f"Invalid entity type {kind}, the entity type must be one of {known}")
        if kind == "brokers" and entity and not entity.isdecimal():
            raise ToolError(f"The entity name for brokers must be a valid integer broker id, but it is: {entity}")
        if kind == "topics" and entity == "":
            raise ToolError("--entity-default must not be specified with topics")
        if kind == "groups" and entity == "" and args.describe:
            raise ToolError("--entity-default must not be specified with --describe of groups")
    if len(chosen) > 1 and sorted(kind for kind, _ in chosen) != ["clients", "users"]:
        raise ToolError("Only 'users' and 'clients' entity types may be specified together")
    if args.alter and chosen in ([("topics", None)], [("groups", None)], [("groups", "")]):
        raise ToolError(f"An entity name must be specified with --alter of {chosen[0][0]}")
    if args.alter and any(entity is None for _, entity in chosen):
        raise ToolError(
            "An entity-name or default entity must be specified with --alter of users, clients, brokers or ips"
        )
    return dict(chosen)


def _changes(args: argparse.Namespace) -> tuple[dict[str, str], list[str]]:
    """Return the configs to add and the names of the configs to delete."""
    if args.add_config is None and args.add_config_file is None and not args.delete_config:
        raise ToolError(
            "At least one of --add-config, --add-config-file, or --delete-config must be specified with --alter"
        )
    added = {}
    if args.add_config_file is not None:
        from klamm.launch.settings_sources import read_properties

        added = {entry.name: entry.value for entry in read_properties(args.add_config_file)}
    for entry in _COMMA.split(args.add_config or ""):
        key, equals, value = entry.partition("=")
        if entry.strip() and not equals:
            raise ToolError(
                'requirement failed: Invalid entity config: all configs to be added must be in the format "key=val" '
                'or "key=[val1,val2]" to group values which contain commas.'
            )
        if entry.strip():
            added[key.strip()] = re.sub(r"^\[(.*)\]$", r"\1", value.strip())
    deleted = [key.strip() for key in ",".join(args.delete_config).split(",") if key.strip()]
    for name, equals, _ in (key.partition("=") for key in deleted):
        if equals:  # Kafka's tool passes it on too
            report(f"--delete-config takes names without values, so {name} is not deleted")
    return added, deleted


def _describe(client: Client, kind: str, entity: str | None, *, show_all: bool) -> None:
    resource_type = _RESOURCE_TYPES[kind]
    if resource_type == TOPIC:
        known = sorted(topic.name for topic in client.run(list_topics()))
    elif resource_type == GROUP:
        known = [entity] if entity and show_all else _known_groups(client, entity)
    else:
        known = [*(str(broker.node_id) for broker in client.metadata().brokers), ""]
        if entity is None:
            client.run(warn_of_down_brokers())
        elif entity not in known and entity.isdecimal():
            client.run(warn_if_down(int(entity)))
    if entity is not None and entity not in known:
        print(f"The {kind[:-1]} '{entity}' doesn't exist and doesn't have dynamic config.")
        return
    for name in known if entity is None else [entity]:
        settings = client.run(describe_configs(resource_type, [name], with_synonyms=True)).get(name, [])
        source = _OWN_SOURCES[resource_type] if name else BROKER_DEFAULT_SOURCE
        if name:
            print(f"{'All' if show_all else 'Dynamic'} configs for {kind[:-1]} {name} are:")
        else:
            print("Default configs for brokers in the cluster are:")
        for row in sorted(settings, key=lambda row: str(row.name)):
            if show_all or row.config_source == source:
                print(f"  {_setting_text(row)}")


def _known_groups(client: Client, wanted: str | None) -> list[str]:
    """Return the groups that exist or have configs. If the latter cannot be listed, `wanted` may be one of them."""
    from klamm.client.groups import list_groups  # imported late: only groups need it

    try:
        configured = client.run(configured_groups())
    except KafkaError as error:
        if error.code not in (errors.UNSUPPORTED_VERSION, errors.CLUSTER_AUTHORIZATION_FAILED):
            raise
        if wanted is not None:
            return [wanted]
        report(f"groups that only have configs are left out ({error})")
        configured = []
    if wanted in configured:
        return configured
    return sorted({*configured, *(group.group_id for group in client.run(list_groups()))})


def _setting_text(row: Setting) -> str:
    synonyms = ", ".join(f"{SOURCES.get(one.source, 'UNKNOWN')}:{one.name}={_value(one.value)}" for one in row.synonyms)
    return f"{row.name}={_value(row.value)} sensitive={str(row.is_sensitive).lower()} synonyms={{{synonyms}}}"


def _value(value: str | None) -> str:
    return "null" if value is None else value
