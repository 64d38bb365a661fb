"""DescribeUserScramCredentials (API 50): list the SCRAM credentials of users (KIP-554)."""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, int8, int16, int32, string


class DescribeUserScramCredentialsRequest(Message, key=50, versions="0", flexible="0+"):
    """Request the credentials of `users`, or of all users if it is null or empty."""

    users: list[UserName] | None

    class UserName(Struct):
        name: string


class DescribeUserScramCredentialsResponse(Message, key=50, versions="0", flexible="0+"):
    """Each user's SCRAM mechanisms and iteration counts. The secrets are never returned.

    `mechanism` is 1 for SCRAM-SHA-256 and 2 for SCRAM-SHA-512.
    """

    throttle_time_ms: int32 = 0
    error_code: int16
    error_message: string | None
    results: list[DescribeUserScramCredentialsResult]

    class DescribeUserScramCredentialsResult(Struct):
        user: string
        error_code: int16
        error_message: string | None
        credential_infos: list[CredentialInfo]

        class CredentialInfo(Struct):
            mechanism: int8
            iterations: int32
