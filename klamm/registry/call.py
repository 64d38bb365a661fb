"""Parses a request's path and query parameters into subjects, contexts and ids."""

from __future__ import annotations

from collections.abc import Mapping

from klamm.registry.errors import RegistryError
from klamm.registry.request_body import read_object
from klamm.registry.stored_schema import Json
from klamm.schemas.subjects import ANY_CONTEXT, DEFAULT_CONTEXT, context_scope, join_subject, normal_subject

_CONTEXT_PATH = "/contexts/"


class RegistryCall:
    """One request to the Schema Registry.

    `context` is the registry context that the path prefix `/contexts/.NAME` names, or the default context if the path
    has no such prefix. `warnings` is where an operation notes what it has discarded.
    """

    __slots__ = ("_body", "_parameters", "context", "now_ms", "path", "warnings")

    def __init__(
        self, path: Mapping[str, str], parameters: Mapping[str, str], body: bytes, context: str, now_ms: int
    ) -> None:
        self.path, self._parameters, self._body = path, parameters, body
        self.context, self.now_ms = context, now_ms
        self.warnings: list[str] = []

    def body(self) -> Json:
        """Parse the body as a JSON object. Raises RegistryError if it is invalid."""
        return read_object(self._body)

    def text(self, name: str, default: str = "") -> str:
        return self._parameters.get(name, default)

    def flag(self, name: str) -> bool:
        return self._parameters.get(name, "").lower() == "true"

    def number(self, name: str, default: int) -> int:
        """Return an integer query parameter.

        If the value is not an integer, this raises RegistryError with status 404, because Confluent's registry does so.
        """
        return _number(self._parameters.get(name) or str(default))

    @property
    def id(self) -> int:
        return _number(self.path["id"])

    @property
    def subject(self) -> str:
        """The subject in the path."""
        return self._qualified(self.path["subject"])

    @property
    def scope(self) -> str:
        """The subject or context that a config or mode request applies to; empty for the default context."""
        return self.subject if "subject" in self.path else context_scope(self.context)

    @property
    def wanted_subject(self) -> str:
        """The query parameter `subject`. It may be just a context, such as `:.east:`."""
        return self._qualified(self.text("subject"))

    @property
    def prefix(self) -> str:
        """The query parameter `subjectPrefix`.

        If it is missing, the result selects all subjects of the context in the path, or of all contexts if the path
        names none.
        """
        if self.context == DEFAULT_CONTEXT:
            return self.text("subjectPrefix", ANY_CONTEXT)
        return self._qualified(self.text("subjectPrefix"))

    def _qualified(self, subject: str) -> str:
        if self.context == DEFAULT_CONTEXT or subject.startswith(":."):
            return normal_subject(subject)
        return join_subject(self.context, subject)

    def page(self, items: list[object], limit_max: int | None = None) -> list[object]:
        """Apply the parameters `offset` and `limit` to a list. Raises RegistryError if they are invalid."""
        offset, limit = self.number("offset", 0), self.number("limit", -1)
        if offset < 0:
            raise RegistryError(422, f"offset must not be negative: {offset}")
        if limit_max is not None and not 0 < limit <= limit_max:
            limit = limit_max
        return items[offset : offset + limit] if limit > 0 else items[offset:]


def _number(text: str) -> int:
    if text.removeprefix("-").isascii() and text.removeprefix("-").isdigit() and len(text) < 12:
        return int(text)
    raise RegistryError(404, f"{text!r} is not a 32-bit integer")


def split_context(path: str) -> tuple[str, str]:
    """Split a path into its context and the rest: `/contexts/.east/subjects` becomes `.east` and `/subjects`."""
    if not path.startswith(_CONTEXT_PATH):
        return DEFAULT_CONTEXT, path
    name, slash, rest = path[len(_CONTEXT_PATH) :].partition("/")
    if not slash or not rest:
        return DEFAULT_CONTEXT, path
    context = "." + name.removeprefix(".")
    return context, f"/{rest}"
