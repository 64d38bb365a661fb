"""Builds the TLS context and SASL login that commands use, from a Kafka client's properties (`--command-config`).

The properties can have the names of the Java client, or those of librdkafka, which kcat and confluent-kafka use. If a
file has both, the Java client's count.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Final

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    import ssl
    from collections.abc import Mapping

    from klamm.client.sasl_login import Login
    from klamm.server.security.tls.stores import StoreSettings

_PROTOCOLS: Final = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
_PROTOCOL, _MECHANISM, _JAAS = "security.protocol", "sasl.mechanism", "sasl.jaas.config"
_SECTION: Final = "KafkaClient"
_MODULES: Final = {"PLAIN": "PlainLoginModule", "OAUTHBEARER": "OAuthBearerLoginModule"}
_MECHANISMS: Final = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER")
_LIBRDKAFKA_MECHANISM: Final = "sasl.mechanisms"
_LIBRDKAFKA_PASSWORD: Final = {"username": "sasl.username", "password": "sasl.password"}
_LIBRDKAFKA_OAUTH: Final = {"clientId": "sasl.oauthbearer.client.id", "clientSecret": "sasl.oauthbearer.client.secret"}
"""librdkafka's settings for the options of a login module."""
_LIBRDKAFKA_PEM: Final = {
    "ssl.truststore.certificates": "ssl.ca",
    "ssl.keystore.certificate.chain": "ssl.certificate",
    "ssl.keystore.key": "ssl.key",
}
"""librdkafka's prefix for each setting with PEM text. `.pem` follows for the text, or `.location` for a file."""
_HOST_CHECK: Final = "ssl.endpoint.identification.algorithm"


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

        tls = client_context(_store_settings(settings))
    return ClientSecurity(tls, _login(settings) if protocol.upper().startswith("SASL_") else None)


def _store_settings(settings: Mapping[str, str]) -> StoreSettings:
    """Return the TLS settings under the Java client's names. Errors name the setting that the user has written."""
    from klamm.server.config.values import ConfigError
    from klamm.server.security.tls.stores import settings_of_client
    from klamm.system.text_files import decode_leniently, read_limited

    texts, names = dict(settings), {}
    for key, prefix in _LIBRDKAFKA_PEM.items():
        store = ".".join(key.split(".")[:2])
        if key in settings or f"{store}.location" in settings:
            continue
        path = settings.get(f"{prefix}.location", "")
        means_system = prefix == "ssl.ca" and (path == "probe" or os.path.isdir(path))  # such as /etc/ssl/certs
        if f"{prefix}.pem" in settings:
            texts[key], names[key] = settings[f"{prefix}.pem"], f"{prefix}.pem"
        elif path and not means_system:
            names[key] = f"{prefix}.location"
            try:
                texts[key] = decode_leniently(read_limited(path))
            except OSError as error:
                raise ConfigError(names[key], path, f"a readable file: {error.strerror}") from None
            if not texts[key].strip():
                raise ConfigError(names[key], path, "a PEM file: the file is empty")
    if texts.get(_HOST_CHECK) == "none":
        texts[_HOST_CHECK] = ""
    return settings_of_client(texts)._replace(name=lambda key: names.get(key, key))


def mechanism_of(settings: Mapping[str, str]) -> str:
    """Return the SASL mechanism. Raises ConfigError if it is not supported, as the default GSSAPI is."""
    from klamm.server.config.values import ConfigError

    name = _LIBRDKAFKA_MECHANISM if _MECHANISM not in settings and _LIBRDKAFKA_MECHANISM in settings else _MECHANISM
    mechanism = settings.get(name, "GSSAPI")
    if mechanism not in _MECHANISMS:
        raise ConfigError(name, mechanism, "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER")
    return mechanism


def _login(settings: Mapping[str, str]) -> Login:
    from klamm.client.sasl_login import SaslLogin

    mechanism = mechanism_of(settings)
    options = login_options(settings, mechanism)
    if mechanism == "OAUTHBEARER":
        from klamm.server.security.sasl.token_login import TokenLogin

        return TokenLogin(settings, options)
    is_token = options.get("tokenauth", "").lower() == "true"
    return SaslLogin(mechanism, options.get("username", ""), options.get("password", ""), is_token=is_token)


def login_options(settings: Mapping[str, str], mechanism: str) -> Mapping[str, str]:
    """Return the login module's options, from `sasl.jaas.config`, the JAAS file in KAFKA_OPTS or librdkafka's names."""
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
    names = _LIBRDKAFKA_OAUTH if mechanism == "OAUTHBEARER" else _LIBRDKAFKA_PASSWORD
    is_librdkafka = _LIBRDKAFKA_MECHANISM in settings or any(name in settings for name in names.values())
    if is_librdkafka:
        for name in names.values():
            if not settings.get(name):
                raise ConfigError(name, None, f"a value, because {mechanism} needs {' and '.join(names.values())}")
        return {option: settings[name] for option, name in names.items()}
    expected = f"a login module with the options username and password, or the section {_SECTION} in {location}"
    raise ConfigError(_JAAS, None, expected)
