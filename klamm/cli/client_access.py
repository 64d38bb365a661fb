"""Builds the TLS context and SASL login that commands use, from a Kafka client's properties (`--command-config`)."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Final

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    import ssl
    from collections.abc import Mapping

    from klamm.client.sasl_login import Login

_PROTOCOLS: Final = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
_PROTOCOL, _MECHANISM, _JAAS = "security.protocol", "sasl.mechanism", "sasl.jaas.config"
_SECTION: Final = "KafkaClient"
_MODULES: Final = {"PLAIN": "PlainLoginModule", "OAUTHBEARER": "OAuthBearerLoginModule"}


class ClientSecurity(NamedTuple):
    """The TLS context and SASL login for a connection. Either is None if the cluster does not use it."""

    tls: ssl.SSLContext | None = None
    login: Login | None = None


OPEN: Final = ClientSecurity()


def read_settings(path: str | None) -> dict[str, str]:
    """Read a properties file, or return {} if `path` is None. Raises OSError or ConfigError."""
    if path is None:
        return {}
    from klamm.launch.settings_sources import read_properties

    return {entry.name: entry.value.strip() for entry in read_properties(path)}


def access_from(settings: Mapping[str, str]) -> ClientSecurity:
    """Build the TLS context and SASL login from Kafka client settings. Raises ConfigError."""
    if not settings:
        return OPEN
    from klamm.server.config.values import ConfigError  # imported late: most health checks have no settings

    protocol = settings.get(_PROTOCOL, "PLAINTEXT")
    if protocol.upper() not in _PROTOCOLS:
        raise ConfigError(_PROTOCOL, protocol, f"one of {', '.join(_PROTOCOLS)}")
    tls = None
    if protocol.upper().endswith("SSL"):
        from klamm.server.security.tls.context import client_context
        from klamm.server.security.tls.stores import settings_of_client

        tls = client_context(settings_of_client(settings))
    return ClientSecurity(tls, _login(settings) if protocol.upper().startswith("SASL_") else None)


def _login(settings: Mapping[str, str]) -> Login:
    from klamm.client.sasl_login import SaslLogin
    from klamm.server.config.values import ConfigError

    mechanism = settings.get(_MECHANISM, "GSSAPI")
    options = login_options(settings, mechanism)
    if mechanism == "OAUTHBEARER":
        from klamm.server.security.sasl.token_login import TokenLogin

        return TokenLogin(settings, options)
    is_token = options.get("tokenauth", "").lower() == "true"
    try:
        return SaslLogin(mechanism, options.get("username", ""), options.get("password", ""), is_token=is_token)
    except ValueError:
        raise ConfigError(_MECHANISM, mechanism, "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER") from None


def login_options(settings: Mapping[str, str], mechanism: str) -> Mapping[str, str]:
    """Return the login module's options, from `sasl.jaas.config` or else from the JAAS file that KAFKA_OPTS names."""
    from klamm.server.config.sources.environment import settings_from
    from klamm.server.config.sources.system_properties import system_properties
    from klamm.server.config.values import ConfigError
    from klamm.server.security.sasl.jaas import options_of, parse_jaas, read_jaas_file

    if _JAAS in settings:
        try:
            return parse_jaas(settings[_JAAS])[0].options
        except ValueError as error:
            raise ConfigError(_JAAS, None, str(error)) from None
    location = "a JAAS file that KAFKA_OPTS names"
    for variable in settings_from({"KAFKA_OPTS": os.environ.get("KAFKA_OPTS", "")}):
        location = variable.value
        if modules := read_jaas_file(location, system_properties(os.environ)).get(_SECTION):
            return options_of(modules, _MODULES.get(mechanism, "ScramLoginModule"))
    expected = f"a login module with the options username and password, or the section {_SECTION} in {location}"
    raise ConfigError(_JAAS, None, expected)
