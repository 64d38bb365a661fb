"""AlterUserScramCredentials (API 51): add, change or delete SCRAM credentials (KIP-554)."""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, int8, int16, int32, string


class AlterUserScramCredentialsRequest(Message, key=51, versions="0", flexible="0+"):
    """The SCRAM credentials to delete, add or replace. The client has already salted and hashed the passwords.

    `mechanism` is 1 for SCRAM-SHA-256 and 2 for SCRAM-SHA-512.
    """

    deletions: list[ScramCredentialDeletion]
    upsertions: list[ScramCredentialUpsertion]

    class ScramCredentialDeletion(Struct):
        name: string
        mechanism: int8

    class ScramCredentialUpsertion(Struct):
        name: string
        mechanism: int8
        iterations: int32
        salt: bytes
        salted_password: bytes


class AlterUserScramCredentialsResponse(Message, key=51, versions="0", flexible="0+"):
    """An error for each user."""

    throttle_time_ms: int32 = 0
    results: list[AlterUserScramCredentialsResult]

    class AlterUserScramCredentialsResult(Struct):
        user: string
        error_code: int16
        error_message: string | None
