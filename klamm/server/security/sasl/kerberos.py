"""SASL/GSSAPI (RFC 4752): authenticates clients by their Kerberos tickets.

This needs MIT Kerberos and the Python package `gssapi`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from importlib import import_module
from typing import Any, Final

from klamm.server.config.values import ConfigError
from klamm.server.security.sasl.exchange import AuthenticationError, Identity
from klamm.server.security.sasl.kerberos_names import KerberosRule, short_name
from klamm.system.text_files import check_size

_NO_LAYER: Final = 1
_OFFER: Final = bytes((_NO_LAYER, 0, 0, 0))
"""The server's security layer offer, which is "no layer". Signing and encryption are left to TLS."""


class Keytab:
    """The server's Kerberos credentials, loaded from the keytab that its login module names."""

    def __init__(self, options: Mapping[str, str], setting: str, rules: Sequence[KerberosRule]) -> None:
        """Load the credentials. Raises ConfigError."""
        try:
            gssapi: Any = import_module("gssapi")
        except (ImportError, OSError) as error:
            what = "the Python package gssapi (add it to klamm's Python environment) and MIT Kerberos"
            raise ConfigError(setting, "GSSAPI", f"{what}: {error}") from None
        self._gssapi = gssapi
        if "principal" not in options or "keyTab" not in options:
            raise ConfigError(setting, None, "the options principal and keyTab of the Krb5LoginModule")
        path = options["keyTab"].removeprefix("FILE:")
        try:
            check_size(path)
            name = gssapi.Name(options["principal"], gssapi.NameType.kerberos_principal)
            store = {"keytab": f"FILE:{path}"}
            self._credentials = gssapi.Credentials(name=name, usage="accept", store=store)
            # To learn the default realm, have Kerberos complete an arbitrary name that has no realm.
            without_realm = gssapi.Name("user", gssapi.NameType.kerberos_principal)
            with_realm = without_realm.canonicalize(gssapi.MechType.kerberos)
        except OSError as error:
            raise ConfigError(setting, path, f"a readable keytab: {error.strerror}") from None
        except gssapi.exceptions.GSSError as error:
            raise ConfigError(setting, options["principal"], f"a principal of {options['keyTab']}: {error}") from None
        self._rules = rules
        _user, _, self._default_realm = str(with_realm).partition("@")

    def new_exchange(self) -> GssapiExchange:
        context = self._gssapi.SecurityContext(creds=self._credentials, usage="accept")
        return GssapiExchange(context, self._gssapi.exceptions.GSSError, self._user_of)

    def _user_of(self, name: str) -> str:
        user = short_name(name, self._rules, self._default_realm)
        if user is None:
            raise AuthenticationError(f"no rule of sasl.kerberos.principal.to.local.rules applies to {name}")
        return user


class GssapiExchange:
    """The server side of a GSSAPI `Exchange`.

    Client and server exchange tokens until the security context is established, and then agree on the security layer.
    """

    def __init__(self, context: Any, failure: type[Exception], user_of: Callable[[str], str]) -> None:
        self._context, self._failure, self._user_of = context, failure, user_of
        self._has_offered = False
        self.identity: Identity | None = None

    def respond(self, data: bytes) -> bytes:
        try:
            if not self._context.complete:
                token = self._context.step(data)
                if token or not self._context.complete:
                    return bytes(token or b"")
                return self._offer()
            if not self._has_offered:
                return self._offer()
            choice = self._context.unwrap(data).message
        except self._failure as error:
            raise AuthenticationError(f"GSSAPI: {error}") from None
        if len(choice) < len(_OFFER) or choice[0] != _NO_LAYER:
            raise AuthenticationError("the client asks for a security layer that was not offered")
        self.identity = Identity(f"User:{self._user_of(str(self._context.initiator_name))}")
        return b""

    def _offer(self) -> bytes:
        self._has_offered = True
        return bytes(self._context.wrap(_OFFER, False).message)
