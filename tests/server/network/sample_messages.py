"""Builds a sample of any message, and finds the error codes in a response."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from klamm.kproto.schema import Message


def sample(cls: type[Message], version: int) -> Message:
    """Return a message with one element in each array, and default values everywhere else."""

    def fill(struct_: object) -> object:
        for field in struct_.__schema__.fields:  # type: ignore[attr-defined]
            if field.array and field.exists_in(version) and field.struct is not None:
                setattr(struct_, field.name, [fill(field.struct())])
            elif field.array and field.exists_in(version):
                empty = {"string": "t", "uuid": bytes(16)}.get(field.type, 0)
                setattr(struct_, field.name, [empty])
        return struct_

    message = fill(cls())
    assert isinstance(message, Message)
    return message


def codes(part: Any) -> Iterator[int]:
    for field in part.__schema__.fields:
        value = getattr(part, field.name)
        if field.name in ("error_code", "partition_error_code"):
            yield value
        for inner in value if field.array and field.struct is not None and value else ():
            yield from codes(inner)
