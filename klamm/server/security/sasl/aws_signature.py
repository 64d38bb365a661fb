"""AWS Signature Version 4 for the one request that a client of Amazon MSK signs to log in.

The request is a presigned `GET https://HOST/?Action=kafka-cluster:Connect&X-Amz-...`. It is never sent over HTTP: the
client passes its parameters to the broker, which computes the same signature from the secret key.
"""

from __future__ import annotations

import hashlib
import hmac
from base64 import urlsafe_b64encode
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Final
from urllib.parse import quote, urlencode

CREDENTIAL: Final = "X-Amz-Credential"
DATE: Final = "X-Amz-Date"
EXPIRES: Final = "X-Amz-Expires"
SESSION_TOKEN: Final = "X-Amz-Security-Token"
SIGNATURE: Final = "X-Amz-Signature"
SERVICE: Final = "kafka-cluster"
_ALGORITHM: Final = "AWS4-HMAC-SHA256"
FIXED: Final = {"Action": f"{SERVICE}:Connect", "X-Amz-Algorithm": _ALGORITHM, "X-Amz-SignedHeaders": "host"}
"""The parameters that have the same value in every login."""
_DATE_FORMAT: Final = "%Y%m%dT%H%M%SZ"
LIFETIME_S: Final = 900
"""How long the tokens of AWS's signers are valid."""
REGION: Final = "us-east-1"
"""The region in klamm's own tokens and examples. The broker accepts any region."""


def signature(host: str, parameters: Mapping[str, str], secret_key: str) -> str:
    """Return the signature of a request, in hexadecimal. `parameters` must not include the signature itself."""
    scope = parameters[CREDENTIAL].partition("/")[2]
    request = f"GET\n/\n{_query(parameters)}\nhost:{host}\n\nhost\n{hashlib.sha256().hexdigest()}"
    signed = f"{_ALGORITHM}\n{parameters[DATE]}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"
    key = f"AWS4{secret_key}".encode()
    for part in scope.split("/"):
        key = hmac.digest(key, part.encode(), "sha256")
    return hmac.digest(key, signed.encode(), "sha256").hex()


def signed_token(access_key: str, secret_key: str, now_ms: int) -> str:
    """Return an OAUTHBEARER token like those of AWS's signers, which is the presigned URL in base64."""
    host, date = f"kafka.{REGION}.amazonaws.com", datetime.fromtimestamp(now_ms // 1000, UTC).strftime(_DATE_FORMAT)
    credential = f"{access_key}/{date[:8]}/{REGION}/{SERVICE}/aws4_request"
    parameters = {**FIXED, CREDENTIAL: credential, DATE: date, EXPIRES: str(LIFETIME_S)}
    url = f"https://{host}/?{_query(parameters)}&{SIGNATURE}={signature(host, parameters, secret_key)}"
    return urlsafe_b64encode(url.encode()).decode().rstrip("=")


def _query(parameters: Mapping[str, str]) -> str:
    return urlencode(sorted(parameters.items()), quote_via=quote)
