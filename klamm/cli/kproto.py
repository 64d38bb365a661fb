"""`klamm kproto decode|encode|batches`: converts messages and record batches, one JSON output line per input line.

A line that fails produces {"error": ...}. An `id` field is copied to the output. The output is flushed whenever all
available input has been processed.
"""

from __future__ import annotations

import argparse
import json
import os
import sys
from collections.abc import Callable
from typing import Any

from klamm.cli.record_streams import split_lines
from klamm.kproto.errors import ProtocolError
from klamm.system.nesting import parse_json
from klamm.system.text_files import MIB

_EPILOG = """\
decode   {"name": "FetchRequest", "version": 12, "hex": "..."} -> {"json": ..., "unknown_tags": [...]}
encode   {"name", "version", "json", "unknown_tags"}           -> {"hex": "..."}
batches  {"hex": "..."}                                        -> batch headers and records

Reads the standard input. `name` is the message's name in Kafka's schemas, `hex` its body without size and header.
An `id` is copied to the result, and an invalid line gives {"error": ...}. `json` has Kafka's own JSON format, with
bytes in base64. `reencoded_equal` says whether encoding it gives the same bytes, and `bytes_left` counts trailing ones.

Remove the prefix of a record from an internal log: three varints in the metadata log, and an int16 in the others."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = _EPILOG
    parser.add_argument("direction", choices=sorted(_DIRECTIONS), help="the conversion of each line")


def run(args: argparse.Namespace) -> int:
    convert = _DIRECTIONS[args.direction]
    chunks = iter(lambda: os.read(sys.stdin.fileno(), MIB), b"")
    try:
        for lines in split_lines(chunks):
            results = [json.dumps(_convert(convert, line), separators=(",", ":")) for line in lines if line.strip()]
            if results:
                sys.stdout.write("\n".join(results) + "\n")
                sys.stdout.flush()
    except ValueError as error:
        print(f"klamm: standard input: {error}", file=sys.stderr)
        return 2
    return 0


def _convert(convert: Callable[[dict[str, Any]], dict[str, Any]], line: bytes) -> dict[str, Any]:
    out: dict[str, Any] = {}
    try:
        fields = parse_json(line)
        if not isinstance(fields, dict):
            raise ProtocolError("the line must be a JSON object")
        out.update({k: fields[k] for k in ("id", "name", "version") if k in fields})
        out.update(convert(fields))
    except (ProtocolError, ValueError, LookupError, TypeError, AttributeError, RecursionError) as error:
        out["error"] = f"{type(error).__name__}: {error}"
    return out


def _message(fields: dict[str, Any]) -> tuple[Any, int, bool]:
    from klamm.kproto.catalog import message_class

    try:
        cls = message_class(fields["name"])
    except KeyError:
        raise ProtocolError(
            f"unknown message {fields.get('name')!r}: use a name of Kafka's schemas, such as FetchRequest"
        ) from None
    version = fields["version"]
    if not isinstance(version, int):
        raise ProtocolError(f"version must be a number, not {version!r}")
    return cls, version, cls.__schema__.is_flexible(version)


def _decode(fields: dict[str, Any]) -> dict[str, Any]:
    from klamm.kproto.json_form import to_json, unknown_tags

    cls, version, flexible = _message(fields)
    raw = bytes.fromhex(fields["hex"])
    message, end = cls.decode_from(raw, 0, version)
    out: dict[str, Any] = {"json": to_json(message, version, flexible)}
    tags = unknown_tags(message)
    if tags:
        out["unknown_tags"] = tags
    if end < len(raw):
        out["bytes_left"] = len(raw) - end
    try:
        out["reencoded_equal"] = message.encode(version) == raw
    except ProtocolError:
        out["reencoded_equal"] = False
    return out


def _encode(fields: dict[str, Any]) -> dict[str, Any]:
    from klamm.kproto.json_form import add_unknown_tags, from_json

    cls, version, flexible = _message(fields)
    message = from_json(cls, fields["json"], version, flexible)
    add_unknown_tags(message, fields.get("unknown_tags") or [])
    return {"hex": message.encode(version).hex()}


def _batches(fields: dict[str, Any]) -> dict[str, Any]:
    from klamm.kproto.batch_json import describe

    return describe(bytes.fromhex(fields["hex"]))


_DIRECTIONS = {"decode": _decode, "encode": _encode, "batches": _batches}
