"""Verifies the IAM logins of Amazon MSK's clients, without contacting AWS.

A client sends a signed request (see `aws_signature.py`) in one of two forms: as JSON with the mechanism AWS_MSK_IAM, or
as a URL in an OAUTHBEARER token. Errors never quote the request, because it is a credential until it expires.
"""

from __future__ import annotations

import hmac
import json
import re
from base64 import urlsafe_b64decode
from collections.abc import Mapping
from datetime import datetime
from typing import TYPE_CHECKING, Final
from urllib.parse import parse_qsl, urlsplit

from klamm.server.security.sasl import aws_signature
from klamm.server.security.sasl.aws_signature import CREDENTIAL, DATE, EXPIRES, FIXED, SERVICE, SESSION_TOKEN, SIGNATURE
from klamm.server.security.sasl.exchange import AuthenticationError, BearerToken, Identity
from klamm.server.security.sasl.oauthbearer import InvalidTokenError, Token
from klamm.server.security.sasl.token_expiry import unexpired

if TYPE_CHECKING:
    from klamm.server.broker import Broker

_VERSION: Final = "2020_10_22"
_BYTES_MAX: Final = 32_768
"""The maximum size of a login, which limits the time to verify it. A session token has a few kilobytes."""
_SKEW_MS: Final = 300_000
"""How far a client's clock may be ahead of the broker's."""
_LIFETIME_MAX_S: Final = 604_800
"""The limit of Signature Version 4 for presigned requests, which is seven days."""
_FORMATS: Final = {
    "host": (r"[!-~]+", "a host name"),
    **{name: (re.escape(value), value) for name, value in FIXED.items()},
    CREDENTIAL: (rf"[^/]+/[0-9]{{8}}/[^/]+/{SERVICE}/aws4_request", f"ACCESS_KEY/DAY/REGION/{SERVICE}/aws4_request"),
    DATE: (r"[0-9]{8}T[0-9]{6}Z", "a time such as 20260131T235959Z"),
    # AWS's JavaScript signer sends a fraction if its credentials expire within 15 minutes.
    EXPIRES: (r"[0-9]{1,6}(\.[0-9]+)?", f"at most {_LIFETIME_MAX_S} seconds"),
    SIGNATURE: (r"[0-9a-f]{64}", "64 hexadecimal digits"),
}
"""The required fields of a login, each with a regular expression and a description of its value."""


class _AccessDeniedError(InvalidTokenError):
    """Raised for a wrong secret key, or for an unknown access key if `user` is None. Clients are not told which."""

    def __init__(self, user: str | None) -> None:
        unknown = "no user has this access key; an access key is the name of a user"
        super().__init__(unknown if user is None else f"wrong secret key for the user {user}")
        self.user = user


class IamLogins:
    """Verifies signed requests. `secret_keys` maps each access key, which is also the user name, to its secret key."""

    def __init__(self, broker: Broker, secret_keys: Mapping[str, str]) -> None:
        self._broker, self._secret_keys = broker, secret_keys

    def new_exchange(self) -> IamExchange:
        return IamExchange(self, self._broker.entropy.uuid().hex())

    def validate_token(self, text: str) -> Token:
        """Validate an OAUTHBEARER token. Raises InvalidTokenError."""
        _check_size(len(text))
        try:
            url = urlsplit(urlsafe_b64decode(text + "==").decode("ascii"))
        except ValueError:
            url = None
        if url is None or url.scheme != "https":
            raise InvalidTokenError("it is not a signed URL in base64, as AWS's signers for MSK create it")
        return self.verify({**dict(parse_qsl(url.query, keep_blank_values=True)), "host": url.netloc})

    def verify(self, fields: Mapping[str, object]) -> Token:
        """Verify the host and parameters of a request, whose names may be in any case. Raises InvalidTokenError."""
        parameters = _parameters(fields)
        host, sent = parameters.pop("host"), parameters.pop(SIGNATURE)
        issued_ms, expires_ms = _validity(parameters)
        user = parameters[CREDENTIAL].partition("/")[0]
        # An unknown access key takes the same time as a wrong secret key.
        expected = aws_signature.signature(host, parameters, self._secret_keys.get(user, ""))
        if not hmac.compare_digest(expected, sent) or user not in self._secret_keys:
            raise _AccessDeniedError(user if user in self._secret_keys else None)
        now_ms = self._broker.clock.time_ms()
        if expires_ms <= now_ms:
            raise InvalidTokenError(f"the signature expired {(now_ms - expires_ms) // 1000} s ago")
        if issued_ms > now_ms + _SKEW_MS:
            raise InvalidTokenError(f"the signature is dated {(issued_ms - now_ms) // 1000} s in the future")
        return unexpired(self._broker, Token(user, expires_ms), BearerToken(issued_ms, bytes.fromhex(sent)))


class IamExchange:
    """The server side of an AWS_MSK_IAM `Exchange`. Clients log `request_id`."""

    def __init__(self, logins: IamLogins, request_id: str) -> None:
        self._logins, self._request_id = logins, request_id
        self.identity: Identity | None = None

    def respond(self, data: bytes) -> bytes:
        try:
            token = self._logins.verify(_payload(data))
        except _AccessDeniedError as error:
            refusal = AuthenticationError("Access denied", f"[{self._request_id}]: Access denied", str(error))
            refusal.user = error.user
            raise refusal from None
        except InvalidTokenError as error:
            raise AuthenticationError(str(error), f"[{self._request_id}]: Invalid login: {error}") from None
        # The signature only limits the login. kafka-go signs for five minutes, and never re-authenticates.
        self.identity = Identity(f"User:{token.principal}", bearer=token.bearer)
        return json.dumps({"version": _VERSION, "request-id": self._request_id}).encode()


def _check_size(size: int) -> None:
    if size > _BYTES_MAX:
        raise InvalidTokenError(f"it has {size} bytes; expected at most {_BYTES_MAX}")


def _payload(data: bytes) -> dict[str, object]:
    """Parse the message of AWS_MSK_IAM. Raises InvalidTokenError."""
    _check_size(len(data))
    try:
        fields = json.loads(data)
    except (ValueError, RecursionError):
        fields = None
    if not isinstance(fields, dict):
        raise InvalidTokenError("it is not a JSON object")
    if fields.get("version") != _VERSION:
        raise InvalidTokenError(f"its version is not {_VERSION}")
    return fields


def _parameters(fields: Mapping[str, object]) -> dict[str, str]:
    """Return the host, the signature and the signed parameters. Raises InvalidTokenError.

    Other fields are left out, because signers add the user agent after signing.
    """
    by_lower_name = {name.lower(): value for name, value in fields.items()}
    parameters = {}
    for name, (pattern, expected) in _FORMATS.items():
        value = by_lower_name.get(name.lower())
        text = str(value) if isinstance(value, str | int) else ""  # JSON can have the lifetime as a number
        if not text.isprintable() or not re.fullmatch(pattern, text):
            raise InvalidTokenError(f"{name} is {'missing' if value is None else 'invalid'}; expected {expected}")
        parameters[name] = text
    if (session_token := by_lower_name.get(SESSION_TOKEN.lower())) is not None:
        if not isinstance(session_token, str) or not session_token.isprintable():
            raise InvalidTokenError(f"{SESSION_TOKEN} is invalid; expected a printable string")
        parameters[SESSION_TOKEN] = session_token
    return parameters


def _validity(parameters: Mapping[str, str]) -> tuple[int, int]:
    """Return when a request was signed and when it expires, as Unix times in ms. Raises InvalidTokenError."""
    try:
        issued_ms = int(datetime.fromisoformat(parameters[DATE]).timestamp()) * 1000
    except ValueError:
        raise InvalidTokenError(f"{DATE} is invalid; expected {_FORMATS[DATE][1]}") from None
    if parameters[CREDENTIAL].split("/")[1] != parameters[DATE][:8]:
        raise InvalidTokenError(f"{CREDENTIAL} has another day than {DATE}")
    if (lifetime_s := float(parameters[EXPIRES])) > _LIFETIME_MAX_S:
        raise InvalidTokenError(f"{EXPIRES} is invalid; expected {_FORMATS[EXPIRES][1]}")
    return issued_ms, issued_ms + round(lifetime_s * 1000)
