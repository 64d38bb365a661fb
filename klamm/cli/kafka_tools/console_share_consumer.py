"""`kafka-console-share-consumer`: prints the records that a share group gets from a topic."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from klamm.cli.kafka_tools.options import (
    CONNECTION_OPTIONS,
    ToolError,
    ToolParser,
    client_properties,
    connect,
    integer,
    is_given,
)
from klamm.cli.kafka_tools.record_text import (
    PRINT_OPTIONS,
    RecordText,
    check_print_options,
    printer_of,
    text_properties,
)
from klamm.client.blocking import failure_text
from klamm.client.reading import Consumed
from klamm.client.share_consumer import ACCEPT, REJECT, RELEASE, ShareConsumer
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.uuids import uuid_text
from klamm.runtime.entropy import SystemEntropy

_DEFAULT_ID: Final = "console-share-consumer"
"""The default of both the group id and the client id."""
OPTIONS: Final = {
    **CONNECTION_OPTIONS,
    "topic": ("TOPIC", "the topic"),
    "group": ("ID", f"the share group (default: {_DEFAULT_ID})"),
    "release": (None, "release the records instead of accepting them, so that they are delivered again"),
    "reject": (None, "reject the records instead of accepting them"),
    "reject-message-on-error": (None, "reject a record that cannot be formatted, instead of exiting"),
    **PRINT_OPTIONS,
    "command-property": ("KEY=VALUE...", "a client setting: group.id, client.id, max.poll.records, share.acquire.mode"),
    "consumer-property": ("KEY=VALUE...", "the same as --command-property"),
    "consumer-config": ("FILE", "the same as --command-config"),
}
_OLD_NAMES: Final = {
    "consumer-property": "command-property",
    "consumer-config": "command-config",
    "property": "formatter-property",
}
_ONLY_FOR_CONSUMER_GROUPS: Final = (
    "auto.offset.reset", "enable.auto.commit", "group.instance.id", "isolation.level", "partition.assignment.strategy",
    "interceptor.classes", "session.timeout.ms", "heartbeat.interval.ms", "group.protocol", "group.remote.assignor",
)  # fmt: skip


def run(name: str, arguments: Sequence[str]) -> int:
    parser = ToolParser(name, "This tool reads a topic as a member of a share group, and prints its records.", OPTIONS)
    args = parser.parse(arguments)
    _check(parser, args)
    printer = None
    try:
        config_file = args.command_config or args.consumer_config
        settings = client_properties(args.command_property + args.consumer_property, config_file)
        consumer = _consumer(args, settings)
        printer = printer_of(args, _formatter(args, consumer))
        with connect(name, args.bootstrap_server, config_file, {"client.id": _DEFAULT_ID} | settings) as client:
            return printer.run(client, consumer)
    except (ValueError, KafkaError, ProtocolError) as error:
        print(failure_text(error), file=sys.stderr)
        return 1
    finally:
        if printer is not None:
            print(f"Processed a total of {printer.count} messages", file=sys.stderr)


def _check(parser: ToolParser, args: argparse.Namespace) -> None:
    if args.topic is None:
        parser.error("--topic is a required argument")
    parser.require(args, "bootstrap-server")
    if args.reject and args.release:
        parser.error("At most one of --reject and --release may be specified.")
    check_print_options(parser, args)
    for old, new in _OLD_NAMES.items():
        if is_given(args, old) and is_given(args, new):
            parser.error(f"Options --{old} and --{new} cannot be specified together.")
        if is_given(args, old):
            parser.warn_of_old_name(old, new)


def _consumer(args: argparse.Namespace, settings: Mapping[str, str]) -> ShareConsumer:
    if refused := [name for name in _ONLY_FOR_CONSUMER_GROUPS if name in settings]:
        raise ToolError(f"{', '.join(refused)} cannot be set when using a share group.")
    group_id = settings.get("group.id", _DEFAULT_ID) if args.group is None else args.group
    if group_id != settings.get("group.id", group_id):
        raise ToolError(f"--group {group_id} and group.id={settings['group.id']} do not match: remove one")
    mode = settings.get("share.acquire.mode", "batch_optimized").lower()
    if mode not in ("batch_optimized", "record_limit"):
        raise ToolError(f"share.acquire.mode must be batch_optimized or record_limit, not {mode}")
    max_records = integer(settings.get("max.poll.records", "500"), "max.poll.records", 32)
    if max_records < 1:
        raise ToolError(f"max.poll.records must be at least 1, not {max_records}")
    return ShareConsumer(
        args.topic,
        group_id,
        uuid_text(SystemEntropy().uuid()),
        outcome=REJECT if args.reject else RELEASE if args.release else ACCEPT,
        max_records=max_records,
        has_strict_limit=mode == "record_limit",
    )


def _formatter(args: argparse.Namespace, consumer: ShareConsumer) -> Callable[[Consumed], bytes]:
    text = RecordText(text_properties(args), lambda: consumer.delivery_count)

    def format_or_reject(consumed: Consumed) -> bytes:
        try:
            return text.of(consumed)
        except ToolError as error:
            print(f"Error processing message, rejecting this message: {error}", file=sys.stderr)
            consumer.mark_processed(REJECT)
            return b""

    return format_or_reject if args.reject_message_on_error else text.of
