"""The API table: every served API has an authorization rule, and the rows match the protocol."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from klamm.kproto import apis
from klamm.kproto.apis import APIS
from klamm.kproto.catalog import message_class
from klamm.server.network.api_table import ROWS, ApiRow, Responder, find_row
from klamm.server.security.access import AccessCheck

OPEN_TO_ALL = {
    apis.API_VERSIONS,
    apis.SASL_HANDSHAKE,
    apis.CREATE_DELEGATION_TOKEN,  # the handlers check the permissions on a token's owner
    apis.RENEW_DELEGATION_TOKEN,
    apis.EXPIRE_DELEGATION_TOKEN,
    apis.SASL_AUTHENTICATE,
    apis.DESCRIBE_CLUSTER,
    apis.DESCRIBE_DELEGATION_TOKEN,
}
"""The APIs without an ACL check in the table, such as those needed before authentication."""


def rows() -> Iterator[tuple[int, ApiRow]]:
    for key, row in ROWS.items():
        yield key, row
        if row.on_controller is not None:
            yield key, row.on_controller


@pytest.mark.parametrize("key", sorted(ROWS))
def test_every_api_has_an_authorization_rule(key: int) -> None:
    assert bool(ROWS[key].access) is (key not in OPEN_TO_ALL)


@pytest.mark.parametrize("key", sorted(ROWS))
def test_brokers_forward_what_the_protocol_lets_them(key: int) -> None:
    row = find_row(key, apis.BROKER)
    if row is not None and row.responder is Responder.CONTROLLER:
        assert APIS[key].forwardable


def has_field(message: type, path: str) -> bool:
    """Return whether the field exists in any served version."""
    name, _, rest = path.partition(".")
    field = next((field for field in message.__schema__.fields if field.name == name), None)  # type: ignore[attr-defined]
    return field is not None and (not rest or has_field(field.struct, rest))


@pytest.mark.parametrize(("key", "check"), [(key, check) for key, row in rows() for check in row.access])
def test_checks_name_fields_that_exist(key: int, check: AccessCheck) -> None:
    name = APIS[key].name
    assert not check.field or has_field(message_class(f"{name}Request"), check.field)
    assert not check.listed or has_field(message_class(f"{name}Response"), check.listed)


@pytest.mark.parametrize(("key", "row"), [(key, row) for key, row in rows() if row.split is not None])
def test_splits_name_fields_that_exist(key: int, row: ApiRow) -> None:
    assert row.split is not None
    name = APIS[key].name
    assert has_field(message_class(f"{name}Request"), row.split.elements)
    assert has_field(message_class(f"{name}Response"), row.split.results)
