"""The option `--filter` of `klamm consume` and `klamm copy`."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING, Final

from klamm.cli import StoreLast
from klamm.cli.commands.parts import registry_url
from klamm.cli.connecting import report

if TYPE_CHECKING:
    from klamm.cli.commands.registry_client import RegistryClient
    from klamm.record_tools.selection import Selection

FILTERS: Final = """\
A filter has terms that must all match, such as: ann "a phrase" key=42 key:4 value.customer.id=7 value.total>100
headers.trace:ab offset<500 timestamp>2026-12-24 value=null `value.error is not null`. A colon means "contains", a minus
negates a term (write --filter=-ann), `and` is optional, and `or` separates alternatives. Parentheses do not group. With
= and !=, a quoted value is text, except for a time with a space, as in value.at="2020-01-01 10:00"."""


def add_filter_argument(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--filter", action=StoreLast, default="", help="only the records that match, as in the console")


def open_registry(args: argparse.Namespace) -> RegistryClient | None:
    url = registry_url(args)
    if not url:
        return None
    from klamm.cli.commands.registry_choice import connect_registry

    return connect_registry(url, args)


def selection_of(text: str, registry: RegistryClient | None) -> Selection:
    """Parse a filter. A command without one does not need these imports."""
    from klamm.record_tools.deserializers import Decoders
    from klamm.record_tools.filter_compiler import parse_filter
    from klamm.record_tools.selection import Selection
    from klamm.schemas.lookup import Schemas

    decoders = Decoders(Schemas(None) if registry is None else registry.schemas)
    return Selection(parse_filter(text), decoders, on_warning=report)
