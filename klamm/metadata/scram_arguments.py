"""SCRAM credentials on the command line, in the form of kafka-storage:

SCRAM-SHA-256=[name=alice,password=secret]
"""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Callable

from klamm.kproto.formats.metadata_records import UserScramCredentialRecord
from klamm.metadata.scram_keys import ITERATIONS_MAX, ITERATIONS_MIN, MECHANISMS, keys_of, salted_password


def parse_credential(text: str, new_salt: Callable[[], bytes]) -> UserScramCredentialRecord:
    """Parse a credential argument into its record. Raises ValueError, whose message never contains the password."""
    name, _, rest = text.strip().partition("=")
    if name not in MECHANISMS:
        raise ValueError(f"a SCRAM credential begins with {' or '.join(MECHANISMS)}, not {name[:30]!r}")
    if not (rest.startswith("[") and rest.endswith("]")):
        raise ValueError(f"a SCRAM credential has the form {name}=[name=alice,password=secret]")
    parts = {}
    for part in rest[1:-1].split(","):
        key, equals, value = part.partition("=")
        if not equals:
            raise ValueError(f"a part of the credential for {name} is not of the form name=value")
        parts[key.strip()] = value[1:-1] if len(value) > 1 and value[0] == value[-1] == '"' else value
    known = ("name", "password", "saltedpassword", "salt", "iterations")
    if parts.keys() - known:  # do not name them: they may be the rest of a password with a comma
        raise ValueError(f"unknown parts of a SCRAM credential; expected only {', '.join(known)}")
    if not parts.get("name"):
        raise ValueError("a SCRAM credential needs a name")
    iterations = int(parts.get("iterations", ITERATIONS_MIN))
    if not ITERATIONS_MIN <= iterations <= ITERATIONS_MAX:
        raise ValueError(f"iterations must be from {ITERATIONS_MIN} to {ITERATIONS_MAX}")
    mechanism = MECHANISMS[name]
    salt = b64decode(parts["salt"], validate=True) if "salt" in parts else new_salt()
    if "password" in parts:
        salted = salted_password(mechanism, parts["password"], salt, iterations)
    elif "saltedpassword" in parts and "salt" in parts:
        salted = b64decode(parts["saltedpassword"], validate=True)
    else:
        raise ValueError("a SCRAM credential needs a password, or a saltedpassword with its salt")
    return _record(mechanism, parts["name"], salted, salt, iterations)


def credential_of(mechanism_name: str, user: str, password: str, salt: bytes) -> UserScramCredentialRecord:
    """Build the credential record for a user's password."""
    mechanism = MECHANISMS[mechanism_name]
    return _record(mechanism, user, salted_password(mechanism, password, salt, ITERATIONS_MIN), salt, ITERATIONS_MIN)


def _record(mechanism: int, user: str, salted: bytes, salt: bytes, iterations: int) -> UserScramCredentialRecord:
    stored_key, server_key = keys_of(mechanism, salted)
    return UserScramCredentialRecord(
        name=user,
        mechanism=mechanism,
        salt=salt,
        stored_key=stored_key,
        server_key=server_key,
        iterations=iterations,
    )
