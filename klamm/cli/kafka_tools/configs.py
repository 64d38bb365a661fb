"""`kafka-configs`: show and change the settings of topics and brokers."""

from __future__ import annotations

import argparse
import re
import sys
from collections.abc import Sequence
from typing import Final

from klamm.cli.kafka_tools.options import CONNECTION_OPTIONS, ToolError, ToolParser, connect
from klamm.client.blocking import Client
from klamm.client.configs import (
    BROKER,
    BROKER_DEFAULT_SOURCE,
    BROKER_SOURCE,
    SOURCES,
    TOPIC,
    TOPIC_SOURCE,
    Setting,
    alter_configs,
    describe_configs,
)
from klamm.client.topics import list_topics
from klamm.kproto.errors import KafkaError, ProtocolError

_OPTIONS: Final = {
    **CONNECTION_OPTIONS,
    "describe": (None, "show settings"),
    "alter": (None, "change settings"),
    "entity-type": ("TYPE...", "topics or brokers"),
    "entity-name": ("NAME", "the topic, or the id of the broker"),
    "entity-default": (None, "the default of all brokers"),
    "topic": ("TOPIC", "short for --entity-type topics --entity-name TOPIC"),
    "broker": ("ID", "short for --entity-type brokers --entity-name ID"),
    "broker-defaults": (None, "short for --entity-type brokers --entity-default"),
    "all": (None, "with --describe: all settings, with defaults"),
    "add-config": ("LIST", "settings to add, as in key=value,key=[value1,value2]"),
    "add-config-file": ("FILE", "a properties file with settings to add"),
    "delete-config": ("LIST", "settings to reset, separated by commas"),
    "force": (None, "has no effect"),
}
_NOT_SUPPORTED: Final = ("users", "clients", "ips", "client-metrics", "groups", "broker-loggers")
_COMMA: Final = re.compile(r",(?![^\[]*\])")
"""A comma outside brackets."""


def run(name: str, arguments: Sequence[str]) -> int:
    parser = ToolParser(
        name, "This tool helps to manipulate and describe entity config for a topic or broker.", _OPTIONS
    )
    args = parser.parse(arguments)
    if args.describe == args.alter:
        parser.error("Command must include exactly one action: --describe, --alter")
    try:
        resource_type, entity = _entity(args)
        if args.alter:
            added, deleted = _changes(args)
            if entity is None:
                raise ToolError(f"An entity name must be specified with --alter of {_type_name(resource_type)}")
        with connect(name, args.bootstrap_server, args.command_config) as client:
            if args.alter:
                client.run(
                    alter_configs(resource_type, entity or "", [*added.items(), *((key, None) for key in deleted)])
                )
                print(f"Completed updating {_title(resource_type, entity or '', 'default config for brokers')}.")
            else:
                _describe(client, resource_type, entity, show_all=args.all)
        return 0
    except (KafkaError, OSError, ProtocolError) as error:
        print(f"Error while executing config command with args '{' '.join(arguments)}'", file=sys.stderr)
        print(error.message if isinstance(error, KafkaError) else error, file=sys.stderr)
    except ToolError as error:
        print(error, file=sys.stderr)
    return 1


def _entity(args: argparse.Namespace) -> tuple[int, str | None]:
    """Resource type and name: empty for the default of all brokers, None for all resources of the type."""
    chosen = [(TOPIC, args.topic)] if args.topic is not None else []
    chosen += [(BROKER, args.broker)] if args.broker is not None else []
    chosen += [(BROKER, "")] if args.broker_defaults else []
    for entity_type in args.entity_type:
        if entity_type in _NOT_SUPPORTED:
            raise ToolError(f"--entity-type {entity_type} is not supported, only topics and brokers")
        if entity_type not in ("topics", "brokers"):
            raise ToolError(f"Invalid entity type {entity_type}, the entity type must be one of topics, brokers")
        entity = "" if args.entity_default else args.entity_name
        chosen.append((TOPIC if entity_type == "topics" else BROKER, entity))
    if not chosen:
        raise ToolError("At least one entity type must be specified")
    if len(chosen) > 1:
        raise ToolError("Only one entity can be specified")
    ((resource_type, entity),) = chosen
    if resource_type == BROKER and entity and not entity.isdecimal():
        raise ToolError(f"The entity name for brokers must be a valid integer broker id, but it is: {entity}")
    if resource_type == TOPIC and entity == "":
        raise ToolError("--entity-default requires --entity-type brokers")
    return resource_type, entity


def _changes(args: argparse.Namespace) -> tuple[dict[str, str], list[str]]:
    """The settings to add and to reset."""
    if args.add_config is None and args.add_config_file is None and args.delete_config is None:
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
    deleted = [key.strip() for key in (args.delete_config or "").split(",") if key.strip()]
    return added, deleted


def _describe(client: Client, resource_type: int, entity: str | None, *, show_all: bool) -> None:
    if resource_type == TOPIC:
        known = sorted(topic.name for topic in client.run(list_topics()))
    else:
        known = [*(str(broker.node_id) for broker in client.metadata().brokers), ""]
    if entity is not None and entity not in known:
        kind = _type_name(resource_type).removesuffix("s")
        print(f"The {kind} '{entity}' doesn't exist and doesn't have dynamic config.")
        return
    for name in known if entity is None else [entity]:
        settings = client.run(describe_configs(resource_type, [name], with_synonyms=True)).get(name, [])
        source = TOPIC_SOURCE if resource_type == TOPIC else BROKER_SOURCE if name else BROKER_DEFAULT_SOURCE
        if name:
            print(f"{'All' if show_all else 'Dynamic'} configs for {_type_name(resource_type)[:-1]} {name} are:")
        else:
            print("Default configs for brokers in the cluster are:")
        for row in sorted(settings, key=lambda row: str(row.name)):
            if show_all or row.config_source == source:
                print(f"  {_setting_text(row)}")


def _setting_text(row: Setting) -> str:
    synonyms = ", ".join(f"{SOURCES.get(one.source, 'UNKNOWN')}:{one.name}={_value(one.value)}" for one in row.synonyms)
    return f"{row.name}={_value(row.value)} sensitive={str(row.is_sensitive).lower()} synonyms={{{synonyms}}}"


def _value(value: str | None) -> str:
    return "null" if value is None else value


def _type_name(resource_type: int) -> str:
    return "topics" if resource_type == TOPIC else "brokers"


def _title(resource_type: int, entity: str, default: str) -> str:
    return f"config for {_type_name(resource_type)[:-1]} {entity}" if entity else f"{default} in the cluster"
