"""Registers a seed's schemas, and a schema file that a Python test passes to `produce`."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm.control.errors import BAD_ARGUMENT, ControlError, NotYet
from klamm.control.record_decoding import schemas_of
from klamm.findings import Kind
from klamm.schemas.files.registering import body_with_references, register
from klamm.schemas.lookup import NoSchemaError

if TYPE_CHECKING:
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.runtime.steps import Work
    from klamm.schemas.files.loading import LoadedSchema

_SERVER_ERROR: Final = 500


async def register_schema(
    call: ControlCall, subject: str, schema: dict[str, Any] | LoadedSchema, on_note: Callable[[str], object]
) -> int:
    """Register a request body or a schema's files, and return the schema's id. Raises ControlError or TimeoutError."""
    schema_id, notes = await call.retry(lambda: call.run_on_any_broker(_register, subject, schema))
    for note in notes:
        on_note(note)
    return schema_id


async def register_file(call: ControlCall, *, subject: str, loaded: LoadedSchema) -> int:
    """Register a schema's files for `produce`, and return the schema's id."""
    return await register_schema(call, subject, loaded, partial(call.add_finding, Kind.SCHEMA_NOTE))


def _register(context: NodeContext, subject: str, schema: dict[str, Any] | LoadedSchema) -> Work[tuple[int, list[str]]]:
    schemas, notes = schemas_of(context, "a schema file"), list[str]()
    try:
        if isinstance(schema, dict):
            body = schema
        else:
            body = yield from body_with_references(schemas, schema, notes.append, registers=True)
        stored = yield from register(schemas, subject, body)
    except ValueError as error:
        if isinstance(error, NoSchemaError) and error.status >= _SERVER_ERROR:
            raise NotYet(f"the Schema Registry is not available: {error}") from None
        raise ControlError(BAD_ARGUMENT, f"cannot register the schema of {subject}: {error}") from None
    return stored["id"], notes
