"""Hides secrets before messages are printed or recorded: SASL bytes, SCRAM credentials, tokens and password configs.

A message that cannot be decoded cannot be searched for secrets, so callers omit it entirely.
"""

from __future__ import annotations

import re
from typing import Final

from klamm.kproto import apis
from klamm.kproto.schema import Field, Message, Struct

_BYTES: Final = {"auth_bytes", "salt", "salted_password", "hmac", "request_data", "response_data"}
_SETTING: Final = re.compile(
    r"password|passphrase|secret|jaas|credential|private|token|keystore\.key|api\.?key", re.IGNORECASE
)
HIDDEN: Final = "<hidden>"
_APIS: Final = frozenset(
    {
        apis.SASL_AUTHENTICATE, apis.ALTER_USER_SCRAM_CREDENTIALS, apis.CREATE_DELEGATION_TOKEN,
        apis.RENEW_DELEGATION_TOKEN, apis.EXPIRE_DELEGATION_TOKEN, apis.DESCRIBE_DELEGATION_TOKEN, apis.ALTER_CONFIGS,
        apis.INCREMENTAL_ALTER_CONFIGS, apis.CREATE_TOPICS, apis.DESCRIBE_CONFIGS, apis.ENVELOPE,
    }
)  # fmt: skip


def may_have_secrets(api_key: int) -> bool:
    """Return whether messages of this API can contain secrets."""
    return api_key in _APIS


def is_secret_field(field: Field) -> bool:
    """Return whether a message field holds secret bytes, such as a SASL message or a token's HMAC."""
    return field.name in _BYTES and field.type == "bytes"


def is_secret_setting(name: str) -> bool:
    """Return whether a setting's name suggests that its value is a secret."""
    return _SETTING.search(name) is not None


def hide_secrets(message: Message) -> bool:
    """Remove the secrets of a decoded message, in place. Returns whether there were any."""
    return _hide(message)


def _hide(struct: Struct) -> bool:
    has_secret = False
    for field in struct.__schema__.fields:
        value = getattr(struct, field.name)
        if field.struct is not None and value is not None:
            for item in value if field.array else [value]:
                has_secret |= _hide(item)
        elif is_secret_field(field) and value:
            setattr(struct, field.name, b"")
            has_secret = True
    name, value = getattr(struct, "name", None), getattr(struct, "value", None)
    if isinstance(name, str) and isinstance(value, str) and value and is_secret_setting(name):
        struct.value = HIDDEN  # type: ignore[attr-defined]
        has_secret = True
    return has_secret
