"""The broker settings for `--secure`: a listener with TLS or SASL, test users and the authorizer."""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Final

from klamm.kproto.request import ANONYMOUS
from klamm.presets.certificates import CertificateFiles, certificates
from klamm.presets.passwords import PUBLISHED, USER
from klamm.server.config.authorizer_settings import STANDARD_AUTHORIZER, SUPER_USERS
from klamm.server.config.listener_settings import AWS_MSK_IAM, OAUTHBEARER, jaas_config
from klamm.server.config.sources.profiles import CONTROLLER
from klamm.server.config.values import ConfigError
from klamm.server.security.node_secret import only_for_nodes
from klamm.system.addresses import Address, address_text
from klamm.tuples import NamedTuple

log = logging.getLogger(__name__)

TLS, CLIENT_TLS, PLAIN, SCRAM, OAUTH, IAM, ACL = "tls", "mtls", "plain", "scram", "oauth", "iam", "acl"
KINDS: Final = (TLS, CLIENT_TLS, PLAIN, SCRAM, OAUTH, IAM, ACL)
_LOGINS: Final = (PLAIN, SCRAM, OAUTH, IAM)
_VALIDATOR: Final = "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler"
INTERNAL: Final = "INTERNAL"
SCRAM_MECHANISM: Final = "SCRAM-SHA-512"
MECHANISMS: Final = {PLAIN: "PLAIN", SCRAM: SCRAM_MECHANISM, OAUTH: OAUTHBEARER, IAM: AWS_MSK_IAM}
_IAM_MECHANISMS: Final = (AWS_MSK_IAM, OAUTHBEARER)


class Preset(NamedTuple):
    protocol: str
    """The client listener's security protocol."""
    mechanism: str
    """The SASL mechanism, or "" without SASL."""
    settings: dict[str, str]
    files: CertificateFiles | None
    """The certificate files, or None without TLS."""
    has_client_certificate: bool
    token_url: str = ""
    """The OAuth token endpoint, set once the token issuer is running."""
    passwords: Mapping[str, str] = PUBLISHED

    @property
    def has_scram_users(self) -> bool:
        """Whether SCRAM credentials for the users must be written to the metadata log."""
        return self.mechanism == SCRAM_MECHANISM

    @property
    def is_iam(self) -> bool:
        """Whether clients log in as to Amazon MSK. The listener then also has OAUTHBEARER, which more clients know."""
        return self.mechanism == AWS_MSK_IAM


def with_node_listeners(
    chosen: Preset, clients: Address | None, brokers: str, controllers: str, secret: str, given: Mapping[str, str]
) -> dict[str, str]:
    """Return a node's listener settings: the preset's listener at `clients`, plus the cluster's internal listeners.

    `brokers` and `controllers` are the addresses of the inter-broker and controller listeners, or "" for none. `given`
    has the node's settings so far, including the preset's.
    """
    listeners = [f"{chosen.protocol}://{address_text(*clients)}", f"{INTERNAL}://{brokers}"] if clients else []
    listeners += [f"{CONTROLLER}://{controllers}"] if controllers else []
    settings = {"listeners": ",".join(listeners)}
    if brokers:
        settings |= {"inter.broker.listener.name": INTERNAL, "sasl.mechanism.inter.broker.protocol": "PLAIN"}
    return settings | only_for_nodes([INTERNAL, CONTROLLER], secret, given)


def login_settings(protocol: str, mechanism: str, passwords: Mapping[str, str]) -> dict[str, str]:
    """Return the JAAS settings of the client listener."""
    prefix, users = f"listener.name.{protocol.lower()}", {f"user_{name}": word for name, word in passwords.items()}
    if mechanism == AWS_MSK_IAM:
        return {f"{prefix}.{each.lower()}.sasl.jaas.config": jaas_config(mechanism, users) for each in _IAM_MECHANISMS}
    # Kafka's OAUTHBEARER login module would treat any option as part of a token.
    options = {} if mechanism == MECHANISMS[OAUTH] else {"username": USER, "password": passwords[USER]}
    if mechanism == MECHANISMS[PLAIN]:
        options |= users
    return {f"{prefix}.{mechanism.lower()}.sasl.jaas.config": jaas_config(mechanism, options)}


def parse_kinds(text: str) -> list[str]:
    """Parse the comma-separated value of `--secure`. Raises ConfigError."""
    kinds = [kind.strip().lower() for kind in text.split(",") if kind.strip()]
    if not kinds or any(kind not in KINDS for kind in kinds) or sum(kind in _LOGINS for kind in kinds) > 1:
        raise ConfigError("--secure", text, f"one or more of {', '.join(KINDS)}, but only one of {', '.join(_LOGINS)}")
    return kinds


def relies_on_passwords(kinds: Collection[str]) -> bool:
    """Return whether a user's password is all that a client needs to log in."""
    return CLIENT_TLS not in kinds and any(kind in _LOGINS for kind in kinds)


def preset(
    kinds: Collection[str], folder: Path, host: str, port: int, passwords: Mapping[str, str] = PUBLISHED
) -> Preset:
    """Build the preset for the given kinds, creating the certificates and keys that it needs in `folder`."""
    login = next((kind for kind in _LOGINS if kind in kinds), None)
    is_encrypted = TLS in kinds or CLIENT_TLS in kinds
    protocol = ("SASL_" if login else "") + ("SSL" if is_encrypted else "PLAINTEXT")
    settings = {"listeners": f"{protocol}://{address_text(host, port)}"}
    files = None
    if is_encrypted:
        files = certificates(folder, host, *PUBLISHED)
        settings |= {
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": str(files.server),
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": str(files.authority),
            "ssl.principal.mapping.rules": "RULE:^.*CN=([^,]*).*$/$1/,DEFAULT",
        }
        # Without mtls, the user's own ssl.client.auth applies. With SASL, only the listener's setting counts.
        if CLIENT_TLS in kinds:
            settings[f"listener.name.{protocol.lower()}.ssl.client.auth" if login else "ssl.client.auth"] = "required"
    if login is not None:
        enabled = ",".join(_IAM_MECHANISMS) if login == IAM else MECHANISMS[login]
        settings |= {"sasl.enabled.mechanisms": enabled, **login_settings(protocol, MECHANISMS[login], passwords)}
    if login == OAUTH:
        from klamm.presets.token_issuer import AUDIENCE, ISSUER, key_set

        settings |= {
            f"listener.name.{protocol.lower()}.oauthbearer.sasl.server.callback.handler.class": _VALIDATOR,
            "sasl.oauthbearer.jwks.endpoint.url": key_set(folder).absolute().as_uri(),
            "sasl.oauthbearer.expected.audience": AUDIENCE,
            "sasl.oauthbearer.expected.issuer": ISSUER,
        }
    if ACL in kinds:
        known = f"User:{USER}" if login or CLIENT_TLS in kinds else ANONYMOUS
        if known == ANONYMOUS:
            log.warning("acl refuses nothing without mtls, plain, scram, oauth or iam: all clients are one super user")
        settings |= {"authorizer.class.name": STANDARD_AUTHORIZER, SUPER_USERS: known}
    return Preset(protocol, MECHANISMS.get(login or "", ""), settings, files, CLIENT_TLS in kinds, passwords=passwords)
