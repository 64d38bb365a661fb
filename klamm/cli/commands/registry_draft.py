"""Compiles a schema file and its imports without changing the Schema Registry."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from klamm.runtime.steps import run_to_completion
from klamm.schemas.files.registering import body_with_references
from klamm.schemas.lookup import Schema, Schemas

if TYPE_CHECKING:
    from klamm.runtime.steps import Work
    from klamm.schemas.files.loading import LoadedSchema

_DRAFT_ID: Final = 0
"""Registries count from 1."""


def draft_schema(schemas: Schemas, loaded: LoadedSchema) -> Schema:
    """Return the schema that registering would give, but with a placeholder as its id. Raises ValueError."""
    draft = _DraftRegistry(schemas)
    content = run_to_completion(body_with_references(draft, loaded, lambda note: None, registers=True))
    return Schema(_DRAFT_ID, loaded.kind, "", run_to_completion(draft.codecs_of(content)))


class _DraftRegistry(Schemas):
    """Keeps what is registered in memory, and reads other subjects from the real registry."""

    def __init__(self, real: Schemas) -> None:
        super().__init__(None)
        self._real = real
        self._bodies: dict[str, dict[str, Any]] = {}

    def fresh(self) -> Schemas:
        return self

    def ask(self, path: str, body: dict[str, Any] | None = None, method: str = "") -> Work[Any]:
        subject = path.removeprefix("/subjects/").partition("/")[0]
        if body is not None:
            self._bodies[subject] = body | {"id": _DRAFT_ID, "version": 1}
        if subject in self._bodies:
            return self._bodies[subject]
        return (yield from self._real.ask(path))
