"""The parameters and bodies of requests to the console's API."""

from __future__ import annotations

import json
import re
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm.client.positions import parse_time
from klamm.console.errors import ConsoleError
from klamm.findings import AS_JSON, Allowed, Kind, parse_kinds
from klamm.record_tools.filter_compiler import FilterError, RecordFilter, parse_filter
from klamm.schemas.exact_json import read_exact

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from klamm.http.message import Request
    from klamm.runtime.steps import Work
    from klamm.schemas.lookup import Schemas

_SHORT_FILTER_CHARACTERS: Final = 200
"""A longer filter is parsed on a worker thread. Parsing this much takes a few milliseconds at most."""
_YES: Final = (True, "true", "1", "yes", "")
_NO: Final = (None, False, "false", "0", "no")


class Parameters:
    """The parameters from a query string or JSON body. All getters raise ConsoleError for invalid values."""

    def __init__(self, values: Mapping[str, Any], request: Request | None = None) -> None:
        self._values, self._request = values, request
        self._used: set[str] = set()

    @property
    def request(self) -> Request:
        """The request that the parameters came from."""
        assert self._request is not None
        return self._request

    def get(self, name: str, default: object = None) -> Any:
        self._used.add(name)
        return self._values.get(name, default)

    def refuse_unused(self) -> None:
        """Raise ConsoleError if a parameter has had no effect. A route that changes something uses `refuse_unknown`."""
        for name in self._values:
            if name not in self._used:
                raise ConsoleError(400, f"the parameter {name[:100]!r} has no effect here: correct or remove it")

    def refuse_unknown(self, known: Collection[str]) -> None:
        for name in self._values:
            if name not in known:
                raise ConsoleError(400, f"unknown field {name[:100]!r}: use {', '.join(known)}")

    def text(self, name: str, default: str | None = None) -> str:
        """Return a string parameter, which is required unless `default` is given."""
        value = self.get(name, default)
        if value is None or (value == "" and default is None):
            raise ConsoleError(400, f"{name} is missing")
        if not isinstance(value, str):
            raise ConsoleError(400, f"{name} must be a string")
        return value

    def filter(self, schemas: Schemas) -> Work[RecordFilter | None]:
        """Return the compiled parameter `filter`, or None if it is empty."""
        text = self.text("filter", "")
        parse = partial(parse_filter, text)
        try:
            if len(text) <= _SHORT_FILTER_CHARACTERS:
                return parse()
            return (yield from schemas.on_thread(parse, len(text)))
        except FilterError as error:
            raise ConsoleError(400, str(error)) from None

    def number(self, name: str, default: int | None = None, low: int = 0, high: int = (1 << 63) - 1) -> int:
        value = self.get(name, default)
        if value is None or value == "":
            if default is None:
                raise ConsoleError(400, f"{name} is missing")
            value = default
        if isinstance(value, str) and re.fullmatch(r"-?\d{1,19}", value.strip()):
            value = int(value)
        if not isinstance(value, int) or isinstance(value, bool) or not low <= value <= high:
            raise ConsoleError(400, f"{name} must be a number from {low} to {high}, not {str(value)[:100]!r}")
        return value

    def allowed(self, kinds: Collection[Kind]) -> Allowed:
        """Return the kinds of findings that the field `allow` lists. `kinds` are those that the route can find."""
        names = self.get("allow", [])
        if not isinstance(names, list) or not all(isinstance(name, str) for name in names):
            raise ConsoleError(400, "allow must be a list of kinds of findings")
        try:
            return Allowed(parse_kinds(names, kinds), AS_JSON)
        except ValueError as error:
            raise ConsoleError(400, str(error)) from None

    def allowed_gaps(self) -> Allowed:
        """Return whether the query parameter `allow` permits an incomplete result."""
        names = self.text("allow", "")
        try:
            return Allowed(parse_kinds([names] if names else [], [Kind.INCOMPLETE]), "allow={}")
        except ValueError as error:
            raise ConsoleError(400, str(error)) from None

    def flag(self, name: str) -> bool:
        value = self.get(name)
        if value not in (*_YES, *_NO):
            raise ConsoleError(400, f"{name} must be true or false, not {str(value)[:100]!r}")
        return value in _YES

    def numbers(self, name: str) -> list[int] | None:
        """Parse a list such as `0,2,5` into sorted, distinct numbers. Returns None if the list is missing or empty."""
        value = self.get(name)
        if value is None or value == "" or value == []:
            return None
        if isinstance(value, str):
            value = value.split(",")
        items = value if isinstance(value, list) else [value]
        return sorted({Parameters({name: item}).number(name, high=(1 << 31) - 1) for item in items})


def query_of(request: Request) -> Parameters:
    return Parameters(request.parameters(), request)


def body_of(request: Request) -> Parameters:
    """Parse the request's body, which must be a JSON object."""
    try:
        value = read_exact(request.body.decode(json.detect_encoding(request.body)))
    except ValueError as error:
        raise ConsoleError(400, f"the body is not JSON: {error}") from None
    if not isinstance(value, dict):
        raise ConsoleError(400, "the body must be a JSON object")
    return Parameters(value, request)


def time_of(text: str) -> int:
    """Parse epoch milliseconds, or an ISO 8601 time such as `2026-12-24T18:00+01:00`, into epoch milliseconds.

    The default time zone is UTC. Raises ConsoleError for other input.
    """
    if re.fullmatch(r"\d{1,16}", text):
        return int(text)
    try:
        return parse_time(text)
    except (ValueError, OverflowError):
        raise ConsoleError(400, f"{text!r} is neither a time such as 2026-12-24T18:00Z nor a number of ms") from None
