"""The settings of `--secure`: a listener that asks for TLS or a password, and rules for users."""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Final, NamedTuple

from klamm.kproto.request import ANONYMOUS
from klamm.presets.certificates import Files, certificates
from klamm.server.config.addresses import address_text
from klamm.server.config.authorizer_settings import STANDARD_AUTHORIZER
from klamm.server.config.local_cluster import LocalNode
from klamm.server.config.profiles import CONTROLLER
from klamm.server.config.values import ConfigError
from klamm.server.security.node_secret import only_for_nodes

log = logging.getLogger(__name__)

TLS, CLIENT_TLS, PLAIN, SCRAM, OAUTH, ACL = "tls", "mtls", "plain", "scram", "oauth", "acl"
KINDS: Final = (TLS, CLIENT_TLS, PLAIN, SCRAM, OAUTH, ACL)
_LOGINS: Final = (PLAIN, SCRAM, OAUTH)
USER: Final = "admin"
"""May do everything."""
USERS: Final = {USER: "admin-secret", "alice": "alice-secret", "bob": "bob-secret"}
"""Names and passwords."""
_VALIDATOR: Final = "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler"
_INTERNAL: Final = "INTERNAL"
SCRAM_MECHANISM: Final = "SCRAM-SHA-512"
_MECHANISMS: Final = {PLAIN: "PLAIN", SCRAM: SCRAM_MECHANISM, OAUTH: "OAUTHBEARER"}
LOGIN_MODULES: Final = {
    "PLAIN": "org.apache.kafka.common.security.plain.PlainLoginModule",
    SCRAM_MECHANISM: "org.apache.kafka.common.security.scram.ScramLoginModule",
    "OAUTHBEARER": "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule",
}


class Preset(NamedTuple):
    protocol: str
    """That of the listener for clients."""
    mechanism: str
    """The SASL mechanism; "" without one."""
    login_module: str
    settings: dict[str, str]
    files: Files | None
    """None without TLS."""
    has_client_certificate: bool
    scram_users: dict[str, str]
    """Credentials to create in the metadata."""
    token_url: str = ""
    """Where clients get tokens, once the issuer runs."""


def beside(chosen: Preset, node: LocalNode, secret: str, given: Mapping[str, str]) -> dict[str, str]:
    """The last settings of a node that has the listeners of `node` for the cluster itself, beside that of the preset.

    `given`: its settings so far, with those of the preset.
    """
    listeners = [chosen.settings["listeners"], f"{_INTERNAL}://{node.address}"] if node.port else []
    listeners += [f"{CONTROLLER}://{node.quorum_address}"] if node.controller_port else []
    settings = {"listeners": ",".join(listeners)}
    if node.port:
        settings |= {"inter.broker.listener.name": _INTERNAL, "sasl.mechanism.inter.broker.protocol": "PLAIN"}
    return settings | only_for_nodes([_INTERNAL, CONTROLLER], secret, given)


def parse_kinds(text: str) -> list[str]:
    """Raises ConfigError."""
    kinds = [kind.strip().lower() for kind in text.split(",") if kind.strip()]
    if not kinds or any(kind not in KINDS for kind in kinds) or sum(kind in _LOGINS for kind in kinds) > 1:
        raise ConfigError("--secure", text, f"some of {', '.join(KINDS)}, but only one of {', '.join(_LOGINS)}")
    if ACL in kinds and not {CLIENT_TLS, *_LOGINS} & set(kinds):
        log.warning("acl refuses nothing without mtls, plain, scram or oauth: all clients are the same super user")
    return kinds


def preset(kinds: Collection[str], folder: Path, host: str, port: int) -> Preset:
    """`folder` gets the certificates."""
    login = next((kind for kind in _LOGINS if kind in kinds), None)
    is_encrypted = TLS in kinds or CLIENT_TLS in kinds
    protocol = ("SASL_" if login else "") + ("SSL" if is_encrypted else "PLAINTEXT")
    settings = {"listeners": f"{protocol}://{address_text(host, port)}"}
    files = None
    if is_encrypted:
        files = certificates(folder, host, *USERS)
        settings |= {
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": str(files.server),
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": str(files.authority),
            "ssl.client.auth": "required" if CLIENT_TLS in kinds else "none",
            "ssl.principal.mapping.rules": "RULE:^.*CN=([^,]*).*$/$1/,DEFAULT",
        }
        if login is not None:  # with SASL, only the setting of the listener counts
            settings[f"listener.name.{protocol.lower()}.ssl.client.auth"] = settings.pop("ssl.client.auth")
    if login is not None:
        mechanism, options = _MECHANISMS[login], ""
        if login != OAUTH:  # Kafka's module takes any option for a part of a token
            options = f' username="{USER}" password="{USERS[USER]}"'
        if login == PLAIN:
            options += "".join(f' user_{name}="{password}"' for name, password in USERS.items())
        settings["sasl.enabled.mechanisms"] = mechanism
        settings[f"listener.name.{protocol.lower()}.{mechanism.lower()}.sasl.jaas.config"] = (
            f"{LOGIN_MODULES[mechanism]} required{options};"
        )
    if login == OAUTH:
        from klamm.presets.token_issuer import AUDIENCE, ISSUER, key_set

        settings |= {
            f"listener.name.{protocol.lower()}.oauthbearer.sasl.server.callback.handler.class": _VALIDATOR,
            "sasl.oauthbearer.jwks.endpoint.url": key_set(folder).absolute().as_uri(),
            "sasl.oauthbearer.expected.audience": AUDIENCE,
            "sasl.oauthbearer.expected.issuer": ISSUER,
        }
    if ACL in kinds:
        # Without users, all clients have the same name.
        known = f"User:{USER}" if login or CLIENT_TLS in kinds else ANONYMOUS
        settings |= {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": known}
    return Preset(
        protocol,
        _MECHANISMS.get(login or "", ""),
        LOGIN_MODULES[_MECHANISMS[login]] if login else "",
        settings,
        files,
        CLIENT_TLS in kinds,
        USERS if login == SCRAM else {},
    )
