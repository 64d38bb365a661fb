"""The option `--filter` of `klamm consume` and `klamm copy`, and the schemas with which they decode records."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING, Final, Protocol

from klamm.cli.commands.parts import registry_url
from klamm.cli.commands.proto_options import plain_forms
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.record_tools.selection import Selection
    from klamm.schemas.lookup import Schemas

FILTERS: Final = """\
A filter has terms that must all match, such as: ann "a phrase" key=42 key:4 value.customer.id=7 value.total>100
headers.trace:ab offset<500 timestamp>2026-12-24 value=null. A field can also be tested as in: value.error is not null.
A colon means "contains", a minus negates a term (write --filter=-ann), `and` is optional, and `or` separates
alternatives. Parentheses do not group. With = and !=, a quoted value is text, except for a time with a space, as in
value.at="2020-01-01 10:00"."""


def add_filter_argument(parser: argparse.ArgumentParser) -> None:
    text = "only the records that match, as in the console; if repeated, all must match"
    parser.add_argument("--filter", action="append", default=[], help=text)


class SchemaSource(Protocol):
    @property
    def schemas(self) -> Schemas:
        """The lookup for the next records. A registry's cache expires, so do not keep this."""


class _OnlyFiles(NamedTuple):
    schemas: Schemas


def open_schemas(args: argparse.Namespace) -> SchemaSource | None:
    """Return the registry and the .proto files that the options name, or None if there are neither."""
    url, forms = registry_url(args), plain_forms(args)
    if not url and not forms:
        return None
    from klamm.cli.commands.registry_choice import connect_registry
    from klamm.schemas.lookup import Schemas

    source = connect_registry(url, args) if url else _OnlyFiles(Schemas(None))
    source.schemas.plain_forms = forms
    return source


def selection_of(
    texts: list[str], source: SchemaSource | None, on_warning: Callable[[str], object] = lambda text: None
) -> Selection:
    """Parse the filters. A command without one does not need these imports."""
    from klamm.record_tools.deserializers import FROM_FILE, Decoders
    from klamm.record_tools.filter_compiler import parse_filter
    from klamm.record_tools.selection import Selection
    from klamm.schemas.lookup import Schemas

    schemas = Schemas(None) if source is None else source.schemas
    for_key, for_value = (FROM_FILE if part in schemas.plain_forms else "auto" for part in ("key", "value"))
    return Selection(parse_filter(*texts), Decoders(schemas, (for_key, for_value)), on_warning)
