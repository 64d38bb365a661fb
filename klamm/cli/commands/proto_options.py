"""The options `--key-proto` and `--value-proto`, for topics that hold Protobuf without schema ids."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING

from klamm.cli.commands.parts import add_include_argument, not_empty
from klamm.cli.connecting import report
from klamm.schemas.record_json import PARTS

if TYPE_CHECKING:
    from klamm.schemas.lookup import Form


def add_proto_arguments(parser: argparse.ArgumentParser, message_default: str = "the file's only one") -> None:
    add_include_argument(parser)
    for part in PARTS:
        parser.add_argument(
            f"--{part}-proto", type=not_empty, metavar="FILE",
            help=f"the {part}s are Protobuf without a schema id, as defined in this .proto file",
        )  # fmt: skip
        parser.add_argument(
            f"--{part}-message", type=not_empty, metavar="NAME",
            help=f"their Protobuf message (default: {message_default})",
        )  # fmt: skip


def has_proto_files(args: argparse.Namespace) -> bool:
    return bool(args.key_proto or args.value_proto)


def plain_forms(args: argparse.Namespace) -> dict[str, Form]:
    """Load the files of the options, and return the form of "key", "value" or both. Raises ValueError or OSError."""
    if not has_proto_files(args):
        return {}
    from klamm.cli.commands.schema_files import loader_of
    from klamm.schemas.protobuf.plain import plain_form

    loader, forms = loader_of(args), {}
    for part in PARTS:
        if path := getattr(args, f"{part}_proto"):
            message = getattr(args, f"{part}_message") or ""
            forms[part] = plain_form(loader.load("PROTOBUF", path), message, f"--{part}-message", report)
    return forms


def refuse_unused_options(args: argparse.Namespace) -> None:
    """Raise ValueError for an option that only has an effect together with a .proto file."""
    for part in PARTS:
        if getattr(args, f"{part}_message") and not getattr(args, f"{part}_proto"):
            raise ValueError(f"--{part}-message requires --{part}-proto")
    if args.proto_path and not has_proto_files(args):
        raise ValueError("--proto-path requires --key-proto or --value-proto")
