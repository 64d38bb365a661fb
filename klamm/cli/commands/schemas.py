"""`klamm schemas`: list, show, register and check the schemas of a Schema Registry."""

from __future__ import annotations

import argparse
import json
import os
import sys
from collections.abc import Callable
from typing import Any, Final
from urllib.parse import quote

from klamm.cli.commands.parts import (
    AUTO_REGISTRY,
    REGISTRY_VARIABLE,
    Row,
    add_command,
    add_include_argument,
    count,
    not_empty,
    registry_url,
    show,
)
from klamm.cli.commands.registry_choice import connect_registry
from klamm.cli.commands.registry_client import RegistryClient, subject_path
from klamm.cli.commands.schema_files import SchemaFiles
from klamm.cli.connecting import report, run_reporting
from klamm.schemas.lookup import NoSchemaError
from klamm.schemas.record_json import SCHEMA_TYPES
from klamm.system.plain_text import plain

_EPILOG: Final = """\
A topic's schemas are usually in the subjects TOPIC-value and TOPIC-key. Without --registry, the command asks the
broker, which works with 'klamm start --http' and 'klamm start --registry'.

exit status: 0 done, 1 incompatible or refused by the registry, 2 invalid arguments or no registry responds

examples:
  klamm schemas list
  klamm schemas list --registry http://registry:8081 --json
  klamm schemas show orders-value > order.avsc
  klamm schemas show orders-value --version 1 --json
  klamm schemas show --id 7
  klamm schemas check orders-value order.avsc
  klamm schemas register orders-value order.avsc
  klamm schemas register orders-value protos/shop/v1/order.proto -I protos"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = _EPILOG
    commands = parser.add_subparsers(metavar="COMMAND", required=True)

    def add(name: str, function: Callable[..., int], text: str, *aliases: str) -> argparse.ArgumentParser:
        sub = commands.add_parser(name, aliases=aliases, help=text, description=f"{text[0].upper()}{text[1:]}.")
        add_command(sub, function)
        where = f"the Schema Registry, or auto for the broker's (default: ${REGISTRY_VARIABLE}, or auto)"
        sub.add_argument("-r", "--registry", metavar="URL", help=where)
        return sub

    subject = "a subject, such as orders-value"
    add("list", _list, "list the subjects with their latest versions", "ls")
    shown = add("show", _show, "print the schema of a subject, or the one with an id")
    shown.add_argument("subject", metavar="SUBJECT", nargs="?", type=not_empty, help=subject)
    shown.add_argument("--version", type=count, metavar="N", help="a version of the subject (default: the latest)")
    shown.add_argument("--id", type=count, metavar="N", help="a schema id, in place of SUBJECT")
    register = add("register", _register, "register a file, and its Protobuf imports")
    check = add("check", _check, "test whether a file is compatible with a subject, without registering it")
    for sub in register, check:
        sub.add_argument("subject", metavar="SUBJECT", type=not_empty, help=subject)
        sub.add_argument("file", metavar="FILE", help="a schema: .avsc (Avro), .proto or .json (JSON Schema)")
        kinds = sorted(SCHEMA_TYPES.values())
        sub.add_argument("--type", type=str.upper, choices=kinds, help="its type (default: by the file's extension)")
        add_include_argument(sub)


def run(args: argparse.Namespace) -> int:
    return run_reporting(lambda: _run(args))


def _run(args: argparse.Namespace) -> int:
    registry = connect_registry(registry_url(args) or AUTO_REGISTRY, args)
    try:
        return int(args.function(registry, args))
    except NoSchemaError as error:
        return report(error)


def _summary(stored: dict[str, Any]) -> Row:
    kind = stored.get("schemaType") or "AVRO"
    return {"subject": stored.get("subject"), "version": stored.get("version"), "id": stored["id"], "type": kind}


def _list(registry: RegistryClient, args: argparse.Namespace) -> int:
    latest = [registry.find(f"{subject_path(name)}/versions/latest") for name in sorted(registry.ask("/subjects"))]
    show(args, [_summary(stored) for stored in latest if stored is not None])
    return 0


def _show(registry: RegistryClient, args: argparse.Namespace) -> int:
    if args.subject and not args.id:
        stored = registry.ask(f"{subject_path(args.subject)}/versions/{args.version or 'latest'}")
    elif args.id and not args.subject and not args.version:
        stored = registry.ask(f"/schemas/ids/{args.id}") | {"id": args.id}
    else:
        raise ValueError("pass either a subject, with an optional --version, or --id")
    row = _summary(stored) | {"references": stored.get("references") or [], "schema": stored["schema"]}
    _print(args, row, stored["schema"].rstrip().split("\n"))
    return 0


def _register(registry: RegistryClient, args: argparse.Namespace) -> int:
    body = SchemaFiles(registry, args, registers_imports=True).body(_kind(args), args.file)
    stored = registry.ask(f"{subject_path(args.subject)}/versions", body)
    if "version" not in stored:  # older registries respond with only the id
        stored |= registry.find(subject_path(args.subject), body) or {}
    row = _summary(body | {"subject": args.subject} | stored)
    _print(args, row, [f"{args.subject}: version {row['version'] or 'unknown'}, id {row['id']}"])
    return 0


def _check(registry: RegistryClient, args: argparse.Namespace) -> int:
    body = SchemaFiles(registry, args, registers_imports=False).body(_kind(args), args.file)
    versions = f"{subject_path(args.subject)}/versions"
    config = registry.find(f"/config/{quote(args.subject, safe='')}?defaultToGlobal=true") or registry.ask("/config")
    level = config.get("compatibilityLevel")
    has_versions = bool(registry.find(versions))
    # For a new subject, a registry either validates the schema or responds with 404.
    ask = registry.ask if has_versions else registry.find
    result = ask(f"/compatibility{versions}?verbose=true", body)
    compatible = None
    if result is not None and not result["is_compatible"]:
        compatible = False
        reasons = result.get("messages") or []
        verdict = f"is not compatible with {args.subject} ({level})"
    elif not has_versions or level == "NONE":
        reasons = ["the compatibility level is NONE" if has_versions else "the subject has no version to compare with"]
        verdict = f"was not compared with {args.subject}"
    else:
        compatible = True
        reasons = []
        verdict = f"is compatible with {args.subject} ({level})"
    row = {"subject": args.subject, "level": level, "compatible": compatible, "reasons": reasons}
    _print(args, row, [f"{args.file} {verdict}", *(f"  {line}" for each in reasons for line in each.splitlines())])
    return 1 if compatible is False else 0


def _kind(args: argparse.Namespace) -> str:
    kind: str | None = args.type or SCHEMA_TYPES.get(os.path.splitext(args.file)[1].lower())
    if kind is None:
        raise ValueError(f"the file {args.file} does not end in .avsc, .proto or .json: pass --type")
    return kind


def _print(args: argparse.Namespace, row: Row, lines: list[str]) -> None:
    if args.json:
        print(json.dumps(row, indent=1))
        return
    for line in lines:
        print(plain(line) if sys.stdout.isatty() else line)
