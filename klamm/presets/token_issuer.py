"""An OAUTHBEARER token issuer for tests. It implements the client credentials grant (RFC 6749) over HTTP."""

from __future__ import annotations

import hmac
import json
from base64 import b64decode
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import parse_qsl, unquote

from klamm.http.message import Response
from klamm.http.server import HttpServer
from klamm.kproto.request import LOOPBACK
from klamm.presets.secure_folder import move_secret, prepare_folder, refuse_foreign, secret_path, write_private
from klamm.server.config.sources.client_listener import advertised_host
from klamm.system.addresses import address_text
from klamm.system.text_files import read_limited

if TYPE_CHECKING:
    from klamm.http.message import Request
    from klamm.runtime.clock import Clock
    from klamm.runtime.network import Network

AUDIENCE: Final = "kafka"
ISSUER: Final = "klamm"
PORT: Final = 8083
"""The issuer's fixed port when it listens on a non-loopback address."""
_JSON: Final = "application/json"
_LIFETIME_S: Final = 3600
_KEY_FILE: Final = "issuer.key"
_KEY_ID: Final = "klamm-test"


def key_set(folder: Path) -> Path:
    """Return the path of the issuer's public JWKS file, generating the key pair if it is missing.

    Raises ConfigError instead of overwriting a file that klamm did not create.
    """
    import jwt
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

    public = folder / "issuer.json"
    is_own = public.exists() and f'"{_KEY_ID}"'.encode() in read_limited(public)
    if is_own:
        move_secret(folder, _KEY_FILE)
    private = secret_path(folder, _KEY_FILE)
    if not (public.exists() and private.exists()):
        # A private key without its JWKS file cannot be identified as klamm's.
        refuse_foreign([private] if private.exists() else [])
        refuse_foreign([public] if public.exists() and not is_own else [])
        key = ec.generate_private_key(ec.SECP256R1())
        row = json.loads(jwt.algorithms.ECAlgorithm.to_jwk(key.public_key()))
        prepare_folder(folder)
        public.write_text(json.dumps({"keys": [{**row, "kid": _KEY_ID, "alg": "ES256", "use": "sig"}]}))
        write_private(private, key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    return public


class TokenIssuer:
    """Serves tokens and the JWKS. `users` maps user names to passwords, which serve as client ids and secrets."""

    def __init__(self, folder: Path, users: Mapping[str, str], network: Network, clock: Clock) -> None:
        self._keys = key_set(folder)
        self._private = read_limited(secret_path(folder, _KEY_FILE)).decode()
        self._users, self._clock = users, clock
        self._server = HttpServer(network, clock, self._serve)
        self.url = ""
        """The token endpoint, set by `start`."""
        self.on_refusal: Callable[[Request, Response], None] = lambda request, response: None

    async def start(self, host: str) -> None:
        """Start listening on `host`.

        If `host` is a loopback address, any free port is used. Otherwise the fixed port PORT is used, so that a
        container can publish it.
        """
        port = await self._server.start(host, 0 if host in LOOPBACK else PORT)
        self.url = f"http://{address_text(advertised_host(host), port)}/token"

    async def close(self) -> None:
        await self._server.close()

    def _serve(self, request: Request) -> Response:
        if (response := self._respond(request)).status != 200:
            self.on_refusal(request, response)
        return response

    def _respond(self, request: Request) -> Response:
        if request.method in ("GET", "HEAD"):
            return Response(200, read_limited(self._keys), _JSON)
        if request.method != "POST":
            return _answer(405, error="invalid_request")._replace(headers=[("Allow", "GET, HEAD, POST")])
        form = dict(parse_qsl(request.body.decode("utf-8", "replace")))
        if form.get("grant_type") != "client_credentials":
            return _answer(400, error="unsupported_grant_type", error_description="only client_credentials")
        name, secret = _credentials(request.headers.get("authorization", "")) or (
            form.get("client_id", ""),
            form.get("client_secret", ""),
        )
        if not hmac.compare_digest(self._users.get(name, "").encode(), secret.encode()) or not secret:
            return _answer(
                401,
                error="invalid_client",
                error_description="wrong client id or secret; the clients are the users of the broker",
            )
        return _answer(200, access_token=self._token(name), token_type="Bearer", expires_in=_LIFETIME_S)

    def _token(self, name: str) -> str:
        import jwt

        from klamm.server.security.sasl.key_set import for_pyjwt

        now_s = self._clock.time_ms() // 1000
        claims = {"sub": name, "iss": ISSUER, "aud": AUDIENCE, "iat": now_s, "exp": now_s + _LIFETIME_S}
        return jwt.encode(claims, for_pyjwt(self._private, "ES256"), "ES256", {"kid": _KEY_ID})


def _credentials(header: str) -> tuple[str, str] | None:
    scheme, _, value = header.partition(" ")
    if scheme.lower() != "basic":
        return None
    try:
        name, _, secret = b64decode(value.strip(), validate=True).decode().partition(":")
    except ValueError:
        return None
    return unquote(name), unquote(secret)


def _answer(status: int, **fields: Any) -> Response:
    return Response(status, json.dumps(fields).encode(), _JSON, [("Cache-Control", "no-store")])
