"""Protobuf without a Schema Registry: records hold only a message's bytes, and a .proto file says which message."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from google.protobuf.message import Message
from google.protobuf.unknown_fields import UnknownFieldSet

from klamm.schemas import kinds
from klamm.schemas.lookup import NO_ID, Form, Schema
from klamm.schemas.protobuf.values import ProtobufCodec

if TYPE_CHECKING:
    from klamm.schemas.files.loading import LoadedSchema


class _WatchedCodec(ProtobufCodec):
    """Warns once of fields that the message lacks. Most data parses as any message, so only these show a wrong one."""

    def __init__(self, codec: ProtobufCodec, on_warning: Callable[[str], object]) -> None:
        super().__init__(codec.descriptor)
        self._on_warning, self._has_warned = on_warning, False

    def read(self, data: bytes, *, is_readable: bool) -> Any:
        value = super().read(data, is_readable=is_readable)
        if not self._has_warned and (unknown := _first_unknown_field(self.parsed(data))):
            self._has_warned = True
            self._on_warning(
                f"a record's {unknown}, or has another type there: the record is another message, "
                "or comes from another version of the file"
            )
        return value


def _first_unknown_field(message: Message) -> str:
    """Describe a field that a message or one inside it lacks, or return ""."""
    waiting = [message]
    while waiting:
        current = waiting.pop()
        if unknown := UnknownFieldSet(current):
            return f"field number {unknown[0].field_number} is not in {current.DESCRIPTOR.full_name}"
        for descriptor, content in current.ListFields():
            if isinstance(content, Message):
                waiting.append(content)
            elif descriptor.message_type is not None:
                items = content.values() if isinstance(content, Mapping) else content
                waiting += [item for item in items if isinstance(item, Message)]
    return ""


def plain_form(loaded: LoadedSchema, message: str, option: str, on_warning: Callable[[str], object]) -> Form:
    """Return the form of a file's message. Raises ValueError, which names `option` if a message must be chosen."""
    *imported, first = loaded.files
    if sentence := next(iter(loaded.missing.values()), None):
        raise ValueError(f"{sentence}: pass its root folder with -I")
    try:
        codecs = kinds.codecs("PROTOBUF", first.text, [(file.subject, file.text) for file in imported])
    except (ValueError, RecursionError) as error:
        raise ValueError(f"{first.path}{' or one of its imports' if imported else ''} is invalid: {error}") from None
    schema = Schema(NO_ID, "PROTOBUF", "", codecs)
    if message:
        chosen = schema.messages_named(message.removeprefix("."))
    else:
        chosen = [indexes for indexes in codecs if len(indexes) == 1]
    if len(chosen) != 1:
        names = ", ".join(codec.name for codec in codecs.values())[:500] or "none"
        raise ValueError(f"{option} must name one of the messages of {first.path}, which has {names}")
    codec = codecs[chosen[0]]
    assert isinstance(codec, ProtobufCodec)
    watched = _WatchedCodec(codec, on_warning)
    return Form(schema._replace(codecs={chosen[0]: watched}), watched, prefix=b"")
