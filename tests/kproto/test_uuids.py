"""The text forms of UUIDs."""

from uuid import UUID

from klamm.kproto.uuids import uuid_hex


def test_the_hexadecimal_form_is_the_standard_one() -> None:
    for raw in (bytes(16), bytes(range(240, 256))):
        assert uuid_hex(raw) == str(UUID(bytes=raw))
