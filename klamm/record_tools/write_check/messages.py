"""Chooses the Protobuf message for a key or value that names none. This module has no I/O."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from klamm.findings import Finding, Kind
from klamm.schemas.exact_json import write_exact

if TYPE_CHECKING:
    from klamm.runtime.steps import Work
    from klamm.schemas.lookup import Form, Schemas


def form_for(schemas: Schemas, first: Form, part: str, content: Any, held: Collection[str]) -> Work[Form | Finding]:
    """Return the form of the message that the topic holds. `held` has the messages of its recent keys or values."""
    names = sorted({codec.name for codec in first.schema.codecs.values()}.intersection(held))
    if not names:  # nothing tells, and Confluent's tools take the first message too
        return first
    forms = [first.schema.form(name) for name in names]
    if len(forms) == 1:
        return forms[0]
    fitting = []
    for form in forms:
        with suppress(ValueError):
            yield from schemas.convert(partial(form.write, content), len(write_exact(content)))
            fitting.append(form)
    if len(fitting) > 1:
        names = [form.codec.name for form in fitting]
        return Finding(Kind.OTHER_MESSAGE, f"a {part} fits {' and '.join(names)}, and the topic holds each of these")
    return fitting[0] if fitting else first
