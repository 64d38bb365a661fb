"""Translates the TLS and SASL variables of the Kafka images into settings, as their startup scripts do.

The Apache and Confluent images take the names of files in /etc/kafka/secrets. Bitnami's variables are handled in
`bitnami.py`. A node without such variables does not import this module.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Final

from klamm.server.config.listeners import ADVERTISED, CONTROLLER_NAMES, LISTENERS, PROTOCOL_MAP, split_protocol_map
from klamm.server.config.sources.environment import STORE_VARIABLES, Variable, container_path, file_content
from klamm.server.config.values import ConfigError, split_list

SECRETS: Final = "/etc/kafka/secrets"
CLIENT_AUTH: Final = "ssl.client.auth"
CLIENT_AUTH_LEVELS: Final = ("none", "requested", "required")


class ImageSettings:
    """Collects the settings that come from the environment variables of Kafka's container images.

    `given` holds the unparsed settings from all other sources.
    """

    def __init__(self, environ: Mapping[str, str], given: Mapping[str, str]) -> None:
        self._environ = environ
        self.texts = dict(given)
        """The unparsed settings from all other sources, plus the settings added so far."""
        self.added: list[Variable] = []
        self.warnings: list[str] = []
        self.scram_users: dict[tuple[str, str], str] = {}
        """The SCRAM passwords for a new cluster, by (mechanism, user)."""
        self.with_default_password: set[str] = set()
        """The variables that have supplied the default password of Bitnami's image."""
        mapped = split_protocol_map(self.texts.get(PROTOCOL_MAP, ""))
        self.opened = [
            entry.partition("://")[0].upper() for entry in self.entries(LISTENERS) + self.entries(ADVERTISED)
        ]
        """The names of the node's own listeners."""
        names = [*self.opened, *map(str.upper, self.entries(CONTROLLER_NAMES))]
        self.listeners = {name: mapped.get(name, name) for name in names}
        """The security protocol of each listener that the node opens or connects to."""
        self.known_listeners = mapped | self.listeners
        """The entries of `listeners`, plus the listeners that appear only in listener.security.protocol.map."""
        self.has_tls = any(protocol.endswith("SSL") for protocol in self.listeners.values())

    def variable(self, name: str) -> str:
        """Return the value of an environment variable, or "" if it is not set."""
        return self._environ.get(name, "").strip()

    def path(self, path: str) -> str:
        """Return where a file of the container is on this machine."""
        return container_path(self._environ, path)

    def variables(self) -> list[str]:
        """Return the names of all non-empty environment variables."""
        return sorted(filter(self.variable, self._environ))

    def entries(self, name: str) -> tuple[str, ...]:
        return split_list(self.texts.get(name, ""))

    def has(self, *names: str) -> bool:
        """Return whether any of these settings is set, with or without a listener prefix."""
        return any(name.endswith(names) for name in self.texts)

    def add(self, variable: str, name: str, text: str) -> None:
        self.texts[name] = text
        self.added.append(Variable(variable, name, text))

    def add_default(self, variable: str, name: str, text: str) -> None:
        if name not in self.texts:
            self.add(variable, name, text)

    def ignore(self, variable: str, reason: str) -> None:
        """Warn that a variable has no effect, if it is set."""
        if self.variable(variable):
            self.warnings.append(f"{variable} has no effect: {reason}")


def add_stores(image: ImageSettings) -> None:
    """Add the settings for the key store and trust store in /etc/kafka/secrets, and for their passwords.

    They come from environment variables of the Kafka images. The images read these variables only if an advertised
    listener's name ends in SSL, and read the trust store variables only if clients are asked for certificates. If the
    images would not read a variable, an explicit setting such as ssl.keystore.location takes precedence over it.

    Raises ConfigError for a missing file.
    """
    is_read = "SSL://" in image.texts.get(ADVERTISED, "")
    asking = {name for name, text in image.texts.items() if name.endswith(CLIENT_AUTH) and "req" in text.lower()}
    for variable, name in STORE_VARIABLES.items():
        if not image.variable(variable):
            continue
        path = image.path(f"{SECRETS}/{image.variable(variable)}")
        exists, is_trust = os.path.exists(path), "truststore" in name
        if not image.has_tls:
            image.ignore(variable, "no listener has TLS")
        elif name in image.texts and not (exists and is_read and (CLIENT_AUTH in asking or not is_trust)):
            if image.texts[name].strip() != path:
                image.ignore(variable, f"{name} is set")
        elif is_trust and not asking and not exists:
            image.ignore(variable, f"{path} does not exist")
        elif name.endswith("password"):
            image.add(variable, name, _password(variable, path))
        elif exists:
            image.add(variable, name, path)
        else:
            raise ConfigError(variable, None, f"the name of a file in {SECRETS}, but {path} does not exist")


def _password(variable: str, path: str) -> str:
    if not os.path.exists(path):
        # Do not show the file name, because people put the password itself into this variable by mistake.
        raise ConfigError(variable, None, f"the name of a file in {SECRETS} with the password; it has no such file")
    return file_content(variable, path)
