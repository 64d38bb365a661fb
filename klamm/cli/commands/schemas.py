"""`klamm schemas`: manage the subjects and schemas of a Schema Registry."""

from __future__ import annotations

import argparse
import json
import os
import sys
from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import quote

from klamm.cli.allowing import add_allow_argument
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
from klamm.cli.commands.registry_client import RegistryClient
from klamm.cli.commands.schema_files import SchemaFiles
from klamm.cli.connecting import DEFAULT_SERVER, SERVER_VARIABLE, report, run_reporting
from klamm.findings import Finding, Kind
from klamm.schemas.files.registering import subject_path, without_schema_text
from klamm.schemas.lookup import NoSchemaError
from klamm.schemas.record_json import SCHEMA_TYPES
from klamm.system.humanize import counted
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
  klamm schemas register orders-value protos/shop/v1/order.proto -I protos
  klamm schemas level orders-value --set FULL
  klamm schemas delete orders-value"""
_LEVELS: Final = (
    "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE",
)  # fmt: skip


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
    register = add("register", _register, "register a file, and the files that it refers to")
    check = add("check", _check, "test whether a file is compatible with a subject, without registering it")
    for sub in register, check:
        sub.add_argument("subject", metavar="SUBJECT", type=not_empty, help=subject)
        sub.add_argument("file", metavar="FILE", help="a schema: .avsc (Avro), .proto or .json (JSON Schema)")
        kinds = sorted(SCHEMA_TYPES.values())
        sub.add_argument("--type", type=str.upper, choices=kinds, help="its type (default: by the file's extension)")
        add_include_argument(sub)
    add_allow_argument(check, Kind.SIMILAR_SUBJECT)
    level = add("level", _level, "show or set the compatibility level of a subject, or the registry's default")
    level.add_argument("subject", metavar="SUBJECT", nargs="?", type=not_empty, help=subject)
    change = level.add_mutually_exclusive_group()
    change.add_argument("--set", type=str.upper, choices=_LEVELS, metavar="LEVEL", help=", ".join(_LEVELS))
    change.add_argument("--unset", action="store_true", help="make the subject follow the default again")
    add_allow_argument(level, Kind.SIMILAR_SUBJECT)
    delete = add("delete", _delete, "delete a subject, or one of its versions", "rm")
    delete.add_argument("subject", metavar="SUBJECT", type=not_empty, help=subject)
    delete.add_argument("--version", type=count, metavar="N", help="delete only this version")
    delete.add_argument(
        "--permanent", action="store_true", help="also free the ids, so that records with them can no longer be decoded"
    )


def run(args: argparse.Namespace) -> int:
    return run_reporting(lambda: _run(args))


def _run(args: argparse.Namespace) -> int:
    is_destructive = args.function is _delete or (args.function is _level and (args.set or args.unset))
    if (
        is_destructive
        and args.registry is None
        and registry_url(args) not in ("", AUTO_REGISTRY)
        and _names_broker(args)
    ):
        raise ValueError(
            f"-b and {REGISTRY_VARIABLE} may mean different registries: pass --registry, with auto for -b's"
        )
    registry = connect_registry(registry_url(args) or AUTO_REGISTRY, args)
    try:
        return int(args.function(registry, args))
    except NoSchemaError as error:
        return report(error)


def _names_broker(args: argparse.Namespace) -> bool:
    return args.bootstrap_server not in (None, os.environ.get(SERVER_VARIABLE) or DEFAULT_SERVER)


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
    versions = f"{subject_path(args.subject)}/versions"
    level = _level_of(registry, args.subject)
    has_versions = bool(registry.find(versions))
    if not has_versions:
        args.allow.enforce(_near_misses(registry, args.subject, "nothing would be compared"))
    # For a new subject, a registry either validates the schema or responds with 404.
    ask = registry.ask if has_versions else registry.find
    result: dict[str, Any] | None
    try:
        body = SchemaFiles(registry, args, registers_imports=False).body(_kind(args), args.file)
    except NoSchemaError as error:  # a reference leads nowhere, which a registry reports as an incompatibility too
        result = {"is_compatible": False, "messages": [str(error)]}
    else:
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
    causes = [without_schema_text(each) for each in reasons if not each.startswith("{oldSchema: ")]
    _print(args, row, [f"{args.file} {verdict}", *(f"  {line}" for each in causes for line in each.splitlines())])
    return 1 if compatible is False else 0


def _near_misses(registry: RegistryClient, subject: str, consequence: str) -> list[Finding]:
    """Return a finding if a subject without versions is evidently meant as one that exists."""
    from klamm.control.names import is_clear_typo

    with suppress(NoSchemaError):  # the user may not list the subjects
        for known in sorted(registry.ask("/subjects"), reverse=True):  # -value before -key
            if known in (f"{subject}-value", f"{subject}-key") or is_clear_typo(subject, known):
                text = f"there is no subject {subject}, so {consequence}. The registry has {known}"
                return [Finding(Kind.SIMILAR_SUBJECT, text)]
    return []


def _config_path(subject: str | None) -> str:
    return "/config" if subject is None else f"/config/{quote(subject, safe='')}"


def _level_of(registry: RegistryClient, subject: str | None) -> str | None:
    config = registry.find(f"{_config_path(subject)}?defaultToGlobal=true") or registry.ask("/config")
    level: str | None = config.get("compatibilityLevel")
    return level


def _level(registry: RegistryClient, args: argparse.Namespace) -> int:
    path = _config_path(args.subject)
    if args.unset and args.subject is None:
        raise ValueError("--unset needs a subject")
    if args.subject is not None and not registry.find(f"{subject_path(args.subject)}/versions"):
        if args.set:
            args.allow.enforce(_near_misses(registry, args.subject, "the level would apply to no schema"))
        report(f"the subject {args.subject} has no schema yet")
    if args.set:
        registry.ask(path, {"compatibility": args.set}, "PUT")
    own = registry.find(path) or {}
    if args.unset and own.pop("compatibilityLevel", None):
        # A registry can delete only the whole configuration, so the other settings are put back.
        registry.ask(path, method="DELETE")
        if own:
            registry.ask(path, own, "PUT")
    level = _level_of(registry, args.subject)
    is_default = args.subject is None or "compatibilityLevel" not in own
    row = {"subject": args.subject, "level": level, "is_default": is_default}
    origin = " (the default)" if args.subject and is_default else ""
    _print(args, row, [f"{args.subject or 'default'}: {level}{origin}"])
    return 0


def _delete(registry: RegistryClient, args: argparse.Namespace) -> int:
    path = subject_path(args.subject) + ("" if args.version is None else f"/versions/{args.version}")
    try:
        deleted = registry.ask(path, method="DELETE")
    except NoSchemaError as error:
        is_gone = error.status == HTTPStatus.NOT_FOUND
        if not (is_gone and args.permanent):
            raise NoSchemaError(_why_not_deleted(registry, args, error), error.status) from None
    if args.permanent:  # a registry deletes permanently only what has been deleted softly
        deleted = registry.ask(f"{path}?permanent=true", method="DELETE")
    versions = deleted if isinstance(deleted, list) else [deleted]
    row = {"subject": args.subject, "versions": versions, "permanent": args.permanent}
    how = "deleted permanently" if args.permanent else "deleted; records can still be decoded"
    _print(args, row, [f"{args.subject} at {registry.address}: {counted(len(versions), 'version')} {how}"])
    return 0


def _why_not_deleted(registry: RegistryClient, args: argparse.Namespace, error: NoSchemaError) -> str:
    """Explain a refused deletion in the command's terms."""
    if "soft deleted" in str(error):
        deleted = f"version {args.version} of {args.subject}" if args.version else args.subject
        return f"{deleted} is already deleted. To also free its ids, add --permanent"
    versions = f"{subject_path(args.subject)}/versions"
    for version in [args.version] if args.version else registry.find(versions) or ():
        if users := registry.find(f"{versions}/{version}/referencedby"):
            subjects = ", ".join(registry.ask(f"/schemas/ids/{users[0]}/subjects"))
            return f"{subjects} refers to version {version} of {args.subject}, and must be deleted first"
    return str(error)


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
