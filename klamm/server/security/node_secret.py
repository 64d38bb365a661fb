"""The shared secret with which nodes authenticate to each other.

It is used on the listeners that klamm sets up itself, not on those that the user configures.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from klamm.kproto.request import ANONYMOUS
from klamm.kproto.uuids import uuid_text
from klamm.server.config.authorizer_settings import SUPER_USERS, authorizer_settings
from klamm.server.config.listener_settings import jaas_config
from klamm.server.config.listeners import PROTECTED, PROTOCOL_MAP, SECURITY_PROTOCOLS, split_protocol_map
from klamm.server.config.sources.profiles import CONTROLLER
from klamm.server.config.values import ConfigError

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from klamm.client.sasl_login import SaslLogin
    from klamm.runtime.entropy import Entropy
    from klamm.server.config.broker_config import BrokerConfig

VARIABLE: Final = "KLAMM_NODE_SECRET"
NODE_USER: Final = "klamm-node"
NODE_PRINCIPAL: Final = f"User:{NODE_USER}"


def secret_from(environ: Mapping[str, str]) -> str:
    """Return the node secret from the environment, or "" if it is not set. Raises ConfigError."""
    secret = environ.get(VARIABLE, "").strip()
    if secret and not is_secret(secret):
        raise ConfigError(VARIABLE, None, "at least 16 characters, each a letter, a digit or one of +/=._-")
    return secret


def is_secret(text: str) -> bool:
    return re.fullmatch(r"[\w+/=.-]{16,}", text, re.ASCII) is not None


def new_secret(entropy: Entropy) -> str:
    return uuid_text(entropy.uuid())


def node_login(secret: str) -> SaslLogin:
    """Return the SASL login with which a node connects to the node-only listeners (see `only_for_nodes`)."""
    from klamm.client.sasl_login import SaslLogin

    return SaslLogin("PLAIN", NODE_USER, secret)


def only_for_nodes(listeners: Collection[str], secret: str, given: Mapping[str, str]) -> dict[str, str]:
    """Return the settings that restrict `listeners` to the cluster's nodes, and make the nodes super users.

    These settings override the user's settings, `given`.
    """
    login = jaas_config("PLAIN", {"username": NODE_USER, "password": secret, f"user_{NODE_USER}": secret})
    protocols = split_protocol_map(given.get(PROTOCOL_MAP, ",".join(f"{name}:{name}" for name in SECURITY_PROTOCOLS)))
    kept = [f"{name}:{protocol}" for name, protocol in protocols.items() if name not in listeners]
    settings = {
        PROTOCOL_MAP: ",".join([*kept, *(f"{name}:SASL_PLAINTEXT" for name in listeners)]),
        "sasl.mechanism.controller.protocol": "PLAIN",
    }
    for name in listeners:
        settings[f"listener.name.{name.lower()}.sasl.enabled.mechanisms"] = "PLAIN"
        settings[_login_setting(name)] = login
    if (authorizer := authorizer_settings(given)) is not None:
        settings[SUPER_USERS] = ";".join(sorted({*authorizer.super_users, NODE_PRINCIPAL}))
    return settings


def for_quorum(secret: str, given: Mapping[str, str]) -> dict[str, str]:
    """Return the settings that let nodes form a quorum when ACLs are enabled but the nodes do not authenticate.

    These settings override the user's settings, `given`. They are needed because a controller serves only super users
    until it has loaded the ACLs from the quorum.
    """
    authorizer = authorizer_settings(given)
    is_secured = split_protocol_map(given.get(PROTOCOL_MAP, "")).get(CONTROLLER) in PROTECTED
    if authorizer is None or ANONYMOUS in authorizer.super_users or is_secured:
        return {}
    return only_for_nodes([CONTROLLER], secret, given)


def is_for_nodes(config: BrokerConfig, listener: str) -> bool:
    """Return whether klamm has restricted a listener to the cluster's nodes (see `only_for_nodes`)."""
    return f'username="{NODE_USER}"' in config.static.get(_login_setting(listener), "")


def _login_setting(listener: str) -> str:
    return f"listener.name.{listener.lower()}.plain.sasl.jaas.config"
