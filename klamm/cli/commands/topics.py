"""`klamm topics`: list, create, describe and delete the topics of a running cluster."""

from __future__ import annotations

import argparse
import json
from typing import Any

from klamm.cli.connecting import add_server_argument, plain, report, run_connected, seconds
from klamm.client import topics as operations
from klamm.client.blocking import Client, ConnectionFailed
from klamm.client.topics import Topic
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError

_EPILOG = """\
exit status: 0 done, 1 the cluster refused it, 2 no broker responds

examples:
  klamm topics list
  klamm topics create orders --partitions 6 --config cleanup.policy=compact
  klamm topics create orders payments --if-not-exists --bootstrap-server kafka1:9092,kafka2:9092
  klamm topics describe orders --json | jq '.[].partitions[].leader_id'
  klamm topics delete orders"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = _EPILOG
    commands = parser.add_subparsers(dest="topics_command", metavar="COMMAND", required=True)

    def command(name: str, text: str, topics: str | None) -> argparse.ArgumentParser:
        sub = commands.add_parser(name, help=text, description=text[0].upper() + text[1:] + ".")
        if topics is not None:
            sub.add_argument("topics", metavar="TOPIC", nargs=topics, help="name of a topic")
        add_server_argument(sub)
        sub.add_argument("--json", action="store_true", help="print the topics as a JSON array")
        sub.add_argument(
            "--timeout",
            type=seconds,
            default=30.0,
            metavar="SECONDS",
            help="how long to wait for a response (default: 30)",
        )
        return sub

    command("list", "print the names of the topics", None).add_argument(
        "--internal", action="store_true", help="include internal topics such as __consumer_offsets"
    )
    create = command("create", "create topics, and wait until they have leaders", "+")
    create.add_argument("--partitions", type=_count, metavar="N", default=-1, help="(default: the broker's)")
    create.add_argument("--replication-factor", type=_count, metavar="N", default=-1, help="(default: the broker's)")
    create.add_argument(
        "--config",
        metavar="KEY=VALUE",
        type=_setting,
        action="append",
        default=[],
        help="a setting of the topic; can be repeated",
    )
    create.add_argument("--if-not-exists", action="store_true", help="succeed if a topic exists, without changing it")
    command("describe", "show partitions, replicas and settings", "*")
    delete = command("delete", "delete topics with all their records", "+")
    delete.add_argument("--if-exists", action="store_true", help="succeed if a topic does not exist")


def _count(text: str) -> int:
    if not text.isdecimal() or not 0 < int(text) < 1 << 31:
        raise argparse.ArgumentTypeError(f"must be a number from 1, not {text!r}")
    return int(text)


def _setting(text: str) -> tuple[str, str]:
    key, equals, value = text.partition("=")
    if not equals or not key.strip():
        raise argparse.ArgumentTypeError(f"must have the form KEY=VALUE, not {text!r}")
    return key.strip(), value.strip()


def run(args: argparse.Namespace) -> int:
    return run_connected(args, _COMMANDS[args.topics_command])


def _list(client: Client, args: argparse.Namespace) -> int:
    topics = [topic for topic in client.run(operations.list_topics()) if args.internal or not topic.is_internal]
    if args.json:
        _print_json(topics)
    else:
        for topic in topics:
            print(topic.name)
    return 0


def _describe(client: Client, args: argparse.Namespace) -> int:
    if args.topics:
        topics = client.run(operations.list_topics(dict.fromkeys(args.topics)))
    else:
        topics = [topic for topic in client.run(operations.list_topics()) if not topic.is_internal]
    client.run(operations.add_config(topics))
    if args.json:
        _print_json(topics)
        return 0
    for topic in topics:
        print(f"{topic.name}: {_size(topic)}, id {topic.topic_id}")
        for key, value in (topic.config or {}).items():
            print(plain(f"  {key}={value}"))
        rows = [["partition", "leader", "replicas", "in sync"]]
        for one in topic.partitions:
            leader = str(one.leader_id) if one.leader_id >= 0 else "none"
            rows.append([str(one.index), leader, *(",".join(map(str, ids)) for ids in (one.replicas, one.isr))])
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        for row in rows:
            print("  " + "  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip())
    return 0


def _create(client: Client, args: argparse.Namespace) -> int:
    status, created = 0, []
    for name in dict.fromkeys(args.topics):
        try:
            client.run(
                operations.create_topic(
                    name,
                    partitions=args.partitions,
                    replication_factor=args.replication_factor,
                    config=dict(args.config).items(),
                    timeout_ms=int(args.timeout * 1000),
                )
            )
        except KafkaError as error:
            if not (args.if_not_exists and error.code == errors.TOPIC_ALREADY_EXISTS):
                status = _refused(name, error)
                continue
            verb = "exists already"
        else:
            verb = "created"
        client.run(operations.await_topics([name]))
        (topic,) = client.run(operations.list_topics([name]))
        created.append(topic)
        if not args.json:
            print(f"{name}: {verb}, {_size(topic)}")
    if args.json:
        client.run(operations.add_config(created))
        _print_json(created)
    return status


def _delete(client: Client, args: argparse.Namespace) -> int:
    status, deleted = 0, []
    for name in dict.fromkeys(args.topics):
        try:
            client.run(operations.delete_topics([name], timeout_ms=int(args.timeout * 1000)))
        except KafkaError as error:
            if not (args.if_exists and error.code == errors.UNKNOWN_TOPIC_OR_PARTITION):
                status = _refused(name, error)
            elif not args.json:
                print(f"{name}: does not exist")
            continue
        client.run(operations.await_topics([name], partitions=0))
        deleted.append({"name": name})
        if not args.json:
            print(f"{name}: deleted")
    if args.json:
        print(json.dumps(deleted, indent=1))
    return status


_COMMANDS = {"list": _list, "create": _create, "describe": _describe, "delete": _delete}


def _refused(name: str, error: KafkaError) -> int:
    if isinstance(error, ConnectionFailed):
        raise error
    return report(f"{name}: {error}")


def _size(topic: Topic) -> str:
    partitions, replicas = len(topic.partitions), topic.replication_factor
    return f"{partitions} partition{'s'[: partitions != 1]}, {replicas} replica{'s'[: replicas != 1]}"


def _print_json(topics: list[Topic]) -> None:
    print(json.dumps([_as_json(topic) for topic in topics], indent=1))


def _as_json(topic: Topic) -> dict[str, Any]:
    row = {"name": topic.name, "topic_id": topic.topic_id, "is_internal": topic.is_internal}
    partitions = [{name: value for name, value in vars(one).items() if value is not None} for one in topic.partitions]
    return {**row, **({} if topic.config is None else {"config": topic.config}), "partitions": partitions}
