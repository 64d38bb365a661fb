"""The settings of Kafka's StandardAuthorizer."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.log.log_config import is_true
from klamm.server.config.values import ConfigError
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Mapping

CLASS_NAME: Final = "authorizer.class.name"
SUPER_USERS: Final = "super.users"
OPEN_BY_DEFAULT: Final = "allow.everyone.if.no.acl.found"
STANDARD_AUTHORIZER: Final = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
ACL_AUTHORIZERS: Final = (
    STANDARD_AUTHORIZER,
    "kafka.security.authorizer.AclAuthorizer",
    "kafka.security.auth.SimpleAclAuthorizer",
)
"""The accepted authorizer classes. The two ZooKeeper-era classes behave exactly like StandardAuthorizer."""


class AuthorizerSettings(NamedTuple):
    super_users: frozenset[str]
    """The principals that bypass all ACLs, such as `User:admin`."""
    allows_without_rules: bool


def authorizer_settings(texts: Mapping[str, str]) -> AuthorizerSettings | None:
    """Parse the authorizer settings from a node's unparsed settings. Raises ConfigError.

    Returns None if no authorizer is configured.
    """
    if not texts.get(CLASS_NAME, "").strip():
        return None
    users = [user.strip() for user in texts.get(SUPER_USERS, "").split(";")]
    for user in users:
        kind, colon, _ = user.partition(":")
        if user and not (colon and kind):
            raise ConfigError(SUPER_USERS, user, "principals such as User:admin, separated by semicolons")
    return AuthorizerSettings(frozenset(filter(None, users)), is_open_by_default(texts))


def is_open_by_default(texts: Mapping[str, str]) -> bool:
    """Return whether everyone may access resources that have no ACLs.

    If so, the standard authorizer can stand in for an authorizer class that klamm does not have.
    """
    return is_true(texts.get(OPEN_BY_DEFAULT))


def authorizer_warning(texts: Mapping[str, str]) -> str | None:
    """Return a warning about the authorizer settings, or None if there is nothing to warn about.

    There is a warning if klamm uses StandardAuthorizer in place of the configured class, or if authorizer settings are
    set although no authorizer is configured.
    """
    authorizer = texts.get(CLASS_NAME, "").strip()
    if authorizer not in ("", STANDARD_AUTHORIZER):
        return f"{CLASS_NAME}: {authorizer} is not available, {STANDARD_AUTHORIZER} is used"
    names = [name for name in (SUPER_USERS, OPEN_BY_DEFAULT) if name in texts]
    if not names or authorizer:
        return None
    return f"{', '.join(names)}: no effect without {CLASS_NAME}"
