"""`klamm topics`: list, create, describe, change and delete topics."""

from __future__ import annotations

import argparse

from klamm.cli.allowing import add_allow_argument
from klamm.cli.commands.parts import (
    DRY_RUN,
    POSITIONS,
    Row,
    changing_partitions,
    count,
    for_each,
    now_ms,
    partition_numbers,
    position,
    print_table,
    setting,
    show,
    subcommands,
)
from klamm.cli.commands.parts import run as run
from klamm.cli.connecting import report
from klamm.client import topics
from klamm.client.blocking import Client
from klamm.client.configs import TOPIC, alter_configs, describe_configs
from klamm.client.offsets import log_ranges
from klamm.client.positions import locate_in_log, refuse_unreachable
from klamm.client.routing import find_topic, partitions_of
from klamm.findings import Kind
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.system.humanize import counted
from klamm.system.plain_text import plain

_REPLICAS_MAX = 32767
_TYPO_SIMILARITY = 0.85
"""Low enough for two swapped letters, and too high for one of Kafka's names with a vendor's prefix."""
_EXAMPLES = """\
  klamm topics list
  klamm topics create orders --partitions 6 --config cleanup.policy=compact
  klamm topics create orders payments --if-not-exists -b kafka1:9092,kafka2:9092
  klamm topics describe orders --json | jq '.[].partitions[].leader_id'
  klamm topics alter-config orders --set retention.ms=3600000 --delete cleanup.policy
  klamm topics add-partitions orders --total 12
  klamm topics delete-records orders --before 7d
  klamm topics delete orders"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = subcommands(parser, _EXAMPLES)
    add("list ls", _list, "print the names of the topics").add_argument(
        "-i", "--internal", action="store_true", help="include internal topics such as __consumer_offsets"
    )
    create = add("create", _create, "create topics, and wait until they have leaders")
    for names in (("-p", "--partitions"), ("-r", "--replication-factor")):
        create.add_argument(*names, type=count, metavar="N", default=-1, help="(default: the broker's)")
    create.add_argument("--if-not-exists", action="store_true", help="succeed if a topic exists, without changing it")
    describe = add("describe", _describe, "show settings, and the replicas and offsets of each partition")
    describe.add_argument("topics", metavar="TOPIC", nargs="*", help="name of a topic (default: all)")
    describe.add_argument("--no-offsets", action="store_true", help="omit each partition's start and end offset")
    add_allow_argument(describe, Kind.INCOMPLETE)
    alter = add("alter-config", _alter_config, "change settings of topics")
    for sub, names in ((create, ("-c", "--config")), (alter, ("-s", "--set"))):
        sub.add_argument(
            *names, metavar="KEY=VALUE", type=setting, action="append", default=[], help="a setting; can be repeated"
        )
    alter.add_argument(
        "-d", "--delete", metavar="KEY", action="append", default=[], help="reset a setting; can be repeated"
    )
    grow = add("add-partitions", _add_partitions, "add partitions to topics")
    how_many = grow.add_mutually_exclusive_group(required=True)
    how_many.add_argument("-n", "--num", type=count, metavar="N", help="add N partitions")
    how_many.add_argument("--total", type=count, metavar="N", help="add partitions until there are N")
    trim = add("delete-records trim-prefix", _delete_records, "delete the oldest records of a topic")
    trim.add_argument("topic", metavar="TOPIC", help="name of a topic")
    trim.add_argument(
        "-o", "--before", "--offset", type=position, required=True, metavar="POSITION",
        help=f"the first record to keep: {POSITIONS}; -N keeps the last N records of each partition",
    )  # fmt: skip
    trim.add_argument(
        "-p", "--partitions", type=partition_numbers, action="extend", default=[], metavar="N,N", help="(default: all)"
    )
    trim.add_argument("--dry-run", action="store_true", help="only show the new start offsets")
    delete = add("delete", _delete, "delete topics with all their records")
    delete.add_argument("--if-exists", action="store_true", help="succeed if a topic does not exist")
    for sub in (create, alter, grow, delete):
        sub.add_argument("topics", metavar="TOPIC", nargs="+", help="name of a topic")


def _list(client: Client, args: argparse.Namespace) -> None:
    listed = [topic for topic in client.run(topics.list_topics()) if args.internal or not topic.is_internal]
    show(args, [_row(topic) for topic in listed], "{name}")


def _describe(client: Client, args: argparse.Namespace) -> None:
    described = client.run(topics.list_topics(dict.fromkeys(args.topics) or None))
    described = [topic for topic in described if args.topics or not topic.is_internal]
    client.run(topics.add_config(described))
    rows = [_row(topic) for topic in described]
    if not args.no_offsets:
        partitions = {(row["name"], one["index"]): one for row in rows for one in row["partitions"]}
        ranges = client.run(log_ranges(partitions, is_partial=True))
        for partition, one in partitions.items():
            one["start_offset"], one["end_offset"] = ranges.get(partition, (None, None))
    if args.json:
        show(args, rows)
        return
    for topic, row in zip(described, rows, strict=True):
        print(f"{topic.name}: {_size(topic)}, id {topic.topic_id}")
        for key, value in (topic.config or {}).items():
            print(plain(f"  {key}={value}"))
        print_table([_partition_cells(one) for one in row["partitions"]], "  ")


def _partition_cells(one: Row) -> Row:
    leader = one["leader_id"] if one["leader_id"] >= 0 else "none"
    cells = {"partition": one["index"], "leader": leader, "replicas": one["replicas"], "in_sync": one["isr"]}
    return cells | {name: one[f"{name}_offset"] for name in ("start", "end") if f"{name}_offset" in one}


def _create(client: Client, args: argparse.Namespace) -> int:
    if args.replication_factor > _REPLICAS_MAX:
        raise ValueError(f"--replication-factor must be at most {_REPLICAS_MAX}")

    def create(name: str) -> Row:
        verb = "created"
        options = {"partitions": args.partitions, "replication_factor": args.replication_factor}
        try:
            config, timeout_ms = dict(args.config).items(), int(args.timeout * 1000)
            client.run(topics.create_topic(name, config=config, timeout_ms=timeout_ms, **options))
        except KafkaError as error:
            if not (args.if_not_exists and error.code == errors.TOPIC_ALREADY_EXISTS):
                raise
            verb = "exists already"
        client.run(topics.await_topics([name]))
        (topic,) = client.run(topics.list_topics([name]))
        if args.json:
            client.run(topics.add_config([topic]))
        else:
            print(f"{name}: {verb}, {_size(topic)}")
        return _row(topic)

    rows, status = for_each(args.topics, create)
    if args.json:
        show(args, rows)
    return status


def _alter_config(client: Client, args: argparse.Namespace) -> int:
    deleted = [name.strip() for names in args.delete for name in names.split(",")]  # as in kafka-configs
    changes = [*dict(args.set).items(), *dict.fromkeys(deleted).items()]
    if not changes:
        raise ValueError("alter-config requires --set KEY=VALUE or --delete KEY")
    for key, equals, _ in (entry.partition("=") for entry in deleted):
        if equals:  # a broker accepts this, and deletes nothing
            raise ValueError(f"--delete takes a name without a value: pass --delete {key}, or use --set")
    _refuse_misspelled_settings(client, args.topics[0], deleted)

    def alter(name: str) -> Row:
        client.run(alter_configs(TOPIC, name, changes))
        return {"name": name, "config": dict(changes)}

    rows, status = for_each(args.topics, alter)
    # The broker does not say whether a setting had another value before, so the line does not say "changed".
    show(args, rows, f"{{name}}: {counted(len(changes), 'setting')} accepted")
    return status


def _refuse_misspelled_settings(client: Client, topic: str, names: list[str]) -> None:
    """Raise ValueError for names that are close to one of Kafka's. A broker accepts the deletion of any setting.

    Other unknown names are accepted, because vendors add settings such as `confluent.value.schema.validation`.
    """
    from difflib import get_close_matches

    from klamm.server.config import definitions

    known = definitions.definitions(definitions.TOPIC)
    for name in names:
        similar = get_close_matches(name, known, n=1, cutoff=_TYPO_SIMILARITY)
        # A newer broker may have a setting that klamm does not know.
        if similar and name not in known and not client.run(describe_configs(TOPIC, [topic], keys=[name])).get(topic):
            raise ValueError(f"{topic} has no setting {name}; did you mean {similar[0]}?")


def _add_partitions(client: Client, args: argparse.Namespace) -> int:
    def grow(name: str) -> Row:
        count = len(client.run(find_topic(name)).leaders)
        if (total := args.total or count + args.num) != count:  # a script can run twice
            client.run(topics.add_partitions(name, total))
        client.run(topics.await_topics([name], partitions=total))
        return {"name": name, "partitions": total}

    rows, status = for_each(args.topics, grow)
    show(args, rows, "{name}: {partitions} partitions")
    return status


def _delete_records(client: Client, args: argparse.Namespace) -> None:
    if args.before.kind == "shift" and args.before.value > 0:
        raise ValueError(f"--before +{args.before.value} is after the end: leave out the plus for an offset")
    partitions = client.run(partitions_of([args.topic], args.partitions))
    offsets, warnings = client.run(locate_in_log(partitions, args.before, now_ms()))
    for (_, index), end in offsets.items():
        if args.before.kind == "offset" and args.before.value > end:  # a typo must not delete everything
            reason = f"{args.topic}-{index} ends at offset {end}; `--before end` deletes all records"
            raise KafkaError(errors.OFFSET_OUT_OF_RANGE, reason)
    refuse_unreachable(args.before, offsets)
    for warning in warnings:
        report(warning)
    if args.dry_run:
        report(DRY_RUN)
        starts = offsets
    else:
        with changing_partitions(len(offsets)):
            starts = client.run(topics.delete_records(offsets))
    show(args, [{"topic": name, "partition": index, "start_offset": starts[name, index]} for name, index in partitions])


def _delete(client: Client, args: argparse.Namespace) -> int:
    def delete(name: str) -> Row:
        try:
            client.run(topics.delete_topics([name], timeout_ms=int(args.timeout * 1000)))
        except KafkaError as error:
            if not (args.if_exists and error.code == errors.UNKNOWN_TOPIC_OR_PARTITION):
                raise
            return {"name": name, "result": "does not exist"}
        client.run(topics.await_topics([name], partitions=0))
        return {"name": name, "result": "deleted"}

    rows, status = for_each(args.topics, delete)
    if args.json:
        rows = [{"name": row["name"]} for row in rows if row["result"] == "deleted"]
    show(args, rows, "{name}: {result}")
    return status


def _size(topic: topics.Topic) -> str:
    return f"{counted(len(topic.partitions), 'partition')}, {counted(topic.replication_factor, 'replica')}"


def _row(topic: topics.Topic) -> Row:
    row = {"name": topic.name, "topic_id": topic.topic_id, "is_internal": topic.is_internal}
    partitions = [{name: value for name, value in vars(one).items() if value is not None} for one in topic.partitions]
    return {**row, **({} if topic.config is None else {"config": topic.config}), "partitions": partitions}
