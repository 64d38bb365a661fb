"""Variables that the start scripts of the Kafka images turn into settings for TLS and SASL.

The images of Apache and Confluent take the names of files in /etc/kafka/secrets; `sources/bitnami.py` has the variables
of the third. A node without such variables does not import this module.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Final

from klamm.server.config.listeners import ADVERTISED, CONTROLLER_NAMES, LISTENERS, PROTOCOL_MAP
from klamm.server.config.sources.environment import STORE_VARIABLES, Variable, file_content
from klamm.server.config.values import ConfigError, split_list

SECRETS: Final = "/etc/kafka/secrets"
CLIENT_AUTH: Final = "ssl.client.auth"
CLIENT_AUTH_LEVELS: Final = ("none", "requested", "required")


class ImageSettings:
    """What the variables add to the settings of a node. `given`: those from all other sources, as texts."""

    def __init__(self, environ: Mapping[str, str], given: Mapping[str, str]) -> None:
        self._environ = environ
        self.texts = dict(given)
        """The given settings with the added ones."""
        self.added: list[Variable] = []
        self.warnings: list[str] = []
        self.scram_users: dict[tuple[str, str], str] = {}
        """(mechanism, user) -> password, for a new cluster."""
        pairs = (pair.upper().rpartition(":") for pair in self.entries(PROTOCOL_MAP))
        mapped = {name.strip(): protocol.strip() for name, _, protocol in pairs}
        self.opened = [
            entry.partition("://")[0].upper() for entry in self.entries(LISTENERS) + self.entries(ADVERTISED)
        ]
        """The names of the node's own listeners."""
        names = [*self.opened, *map(str.upper, self.entries(CONTROLLER_NAMES))]
        self.listeners = {name: mapped.get(name, name) for name in names}
        """Name -> security protocol, for the listeners that the node opens or connects to."""
        self.known_listeners = mapped | self.listeners
        """With those of other nodes."""
        self.has_tls = any(protocol.endswith("SSL") for protocol in self.listeners.values())

    def variable(self, name: str) -> str:
        """Its value; empty if it is not set."""
        return self._environ.get(name, "").strip()

    def variables(self) -> list[str]:
        """The names of those with a value."""
        return sorted(filter(self.variable, self._environ))

    def entries(self, name: str) -> tuple[str, ...]:
        return split_list(self.texts.get(name, ""))

    def has(self, *names: str) -> bool:
        """Whether one of the settings is set, for the node or for a listener."""
        return any(name.endswith(names) for name in self.texts)

    def add(self, variable: str, name: str, text: str) -> None:
        self.texts[name] = text
        self.added.append(Variable(variable, name, text))

    def add_default(self, variable: str, name: str, text: str) -> None:
        if name not in self.texts:
            self.add(variable, name, text)

    def ignore(self, variable: str, reason: str) -> None:
        """Warn if the variable is set."""
        if self.variable(variable):
            self.warnings.append(f"{variable} has no effect: {reason}")


def add_stores(image: ImageSettings) -> None:
    """The stores and their passwords, from files in /etc/kafka/secrets. Raises ConfigError for a missing file.

    The images only read these variables if the name of an advertised listener ends with SSL, and those of the trust
    store only if clients are asked for certificates. In other cases, a setting such as ssl.keystore.location has
    precedence.
    """
    is_read = "SSL://" in image.texts.get(ADVERTISED, "")
    asking = {name for name, text in image.texts.items() if name.endswith(CLIENT_AUTH) and "req" in text.lower()}
    for variable, name in STORE_VARIABLES.items():
        if not image.variable(variable):
            continue
        path = f"{SECRETS}/{image.variable(variable)}"
        exists, is_trust = os.path.exists(path), "truststore" in name
        if not image.has_tls:
            image.ignore(variable, "no listener has TLS")
        elif name in image.texts and not (exists and is_read and (CLIENT_AUTH in asking or not is_trust)):
            if image.texts[name].strip() != path:
                image.ignore(variable, f"{name} is set")
        elif is_trust and not asking and not exists:
            image.ignore(variable, f"{path} does not exist")
        elif name.endswith("password"):
            image.add(variable, name, _password(variable, image.variable(variable)))
        elif exists:
            image.add(variable, name, path)
        else:
            raise ConfigError(variable, None, f"the name of a file in {SECRETS}, but {path} does not exist")


def _password(variable: str, file: str) -> str:
    path = f"{SECRETS}/{file}"
    if not os.path.exists(path):
        # Without the name: people put the password itself into the variable.
        raise ConfigError(variable, None, f"the name of a file in {SECRETS} with the password; it has no such file")
    return file_content(variable, path)
