"""Reads a token issuer's key set (JWKS, RFC 7517) and verifies signatures.

It selects keys in the same way as jose4j, which Kafka uses.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Mapping, Sequence
from typing import Any, Final

from klamm.server.security.sasl.issuer import Issuer
from klamm.server.security.sasl.oauthbearer import InvalidTokenError
from klamm.system.nesting import NestingError, parse_json

log = logging.getLogger(__name__)

Keys = Sequence[Mapping[str, Any]]

_KEY_TYPES: Final = {
    **{f"{family}{bits}": kind for family, kind in (("RS", "RSA"), ("PS", "RSA"), ("ES", "EC"), ("HS", "oct"))
       for bits in (256, 384, 512)},
    "EdDSA": "OKP",
}  # fmt: skip
"""The key type for each signature algorithm."""
_CURVES: Final = {"ES256": "P-256", "ES384": "P-384", "ES512": "P-521"}
_RSA_BITS_MIN: Final = 2048
_PRIVATE_PARTS: Final = ("d", "p", "q", "dp", "dq", "qi", "oth")
_IDENTIFIERS: Final = ("kid", "x5t", "x5t#S256")


def read_keys(issuer: Issuer) -> Keys:
    """Fetch the issuer's key set and return its usable keys. Raises ValueError."""
    try:
        content = parse_json(issuer.read())
    except json.JSONDecodeError as error:
        raise ValueError(f"{issuer.url} is not JSON: {error}") from None
    except NestingError as error:
        raise ValueError(f"{issuer.url}: {error}") from None
    keys = content.get("keys") if isinstance(content, dict) else None
    if not isinstance(keys, list):
        raise ValueError(f'{issuer.url} is not a key set of the form {{"keys": [...]}}')
    usable = []
    for number, key in enumerate(keys, 1):
        if isinstance(key, dict) and key.get("kty") in _KEY_TYPES.values():
            usable.append(key)
        else:
            log.warning("key %d of %s is not used: its kty is not RSA, EC, OKP or oct", number, issuer.url)
    return usable


def key_for(header: Mapping[str, Any], keys: Keys) -> Mapping[str, Any] | None:
    """Return the first key that matches a token's header, or None.

    Raises InvalidTokenError for an unknown algorithm.
    """
    algorithm = header.get("alg")
    if not isinstance(algorithm, str) or algorithm not in _KEY_TYPES:
        raise InvalidTokenError(f"its algorithm is {algorithm!r:.20}; expected a signature such as RS256")
    fitting = [
        key
        for key in keys
        if key.get("kty") == _KEY_TYPES[algorithm]
        and key.get("use", "sig") == "sig"
        and "verify" in str(key.get("key_ops", "verify"))
        and key.get("crv") == _CURVES.get(algorithm, key.get("crv"))
        and header.get("kid") in (None, key.get("kid"))
        and all(header[name] == key[name] for name in _IDENTIFIERS if header.get(name) and key.get(name))
    ]
    if len(fitting) > 1:
        fitting = [key for key in fitting if key.get("alg", algorithm) == algorithm]
    return fitting[0] if fitting else None


def verify(token: str, header: Mapping[str, Any], keys: Keys) -> None:
    """Check the signature of a token. Raises InvalidTokenError."""
    import jwt

    jwk, algorithm = key_for(header, keys), header["alg"]
    if jwk is None:
        raise InvalidTokenError(f"the key set has no key for {algorithm} with the id {header.get('kid')!r:.100}")
    if header.get("crit"):
        raise InvalidTokenError("its header has critical extensions")
    try:
        key = jwt.PyJWK({name: value for name, value in jwk.items() if name not in _PRIVATE_PARTS}, algorithm).key
        if jwk["kty"] == "RSA" and key.key_size < _RSA_BITS_MIN:
            raise InvalidTokenError(f"its key has {key.key_size} bits; expected at least {_RSA_BITS_MIN}")
        if jwk["kty"] == "oct" and len(key) * 8 < int(algorithm[2:]):
            raise InvalidTokenError(f"its key has {len(key) * 8} bits; expected at least {algorithm[2:]}")
        jwt.PyJWS().decode(token, for_pyjwt(key, algorithm), [algorithm])
    except jwt.InvalidTokenError as error:
        raise InvalidTokenError(f"its signature is not valid: {error}") from None
    except (jwt.PyJWTError, KeyError, TypeError, ValueError):  # the message can contain a secret key
        raise InvalidTokenError(f"the key {jwk.get('kid')!r} of the key set is not valid") from None


def for_pyjwt(key: Any, algorithm: str) -> Any:
    """Return a key as the installed PyJWT takes it. From 2.16 on, a bare key causes a deprecation warning."""
    import jwt

    typed = getattr(jwt, "Key", None)
    return key if typed is None else typed.load(key, algorithm)
