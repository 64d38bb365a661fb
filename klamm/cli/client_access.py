"""Builds the TLS context and SASL login that commands use, from a Kafka client's properties (`--command-config`).

The properties can have the names of the Java client, or those of librdkafka, which kcat and confluent-kafka use. If a
file has both, the Java client's count.
"""

from __future__ import annotations

import os
import re
import sys
from functools import cache
from typing import TYPE_CHECKING, Final

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    import argparse
    import ssl
    from collections.abc import Iterable, Mapping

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
_LIBRDKAFKA_LINE: Final = (
    r"(?m)^[ \t]*(?:sasl\.(?:username|password|oauthbearer\.client\.secret)"
    r"|(?:ssl\.(?:ca|certificate|key)|https\.ca)\.location)\b.*"
)
"""The lines with librdkafka's secrets and paths, in which a backslash is no escape."""
_SHARED_SECRET_LINE: Final = (
    r"(?m)^[ \t]*(?:ssl\.key(?:store)?\.password|sasl\.oauthbearer\.client\.credentials\.client\.secret)\b.*"
)
"""The lines with the secrets that both clients have. Whether they have escapes depends on the rest of the file."""
_ONLY_LIBRDKAFKA: Final = (
    "ssl.key.location", "ssl.key.pem", "ssl.ca.location", "ssl.ca.pem", "sasl.mechanisms", "sasl.oauthbearer.method",
)  # fmt: skip
_ALIASES: Final = {
    "sasl.oauthbearer.client.credentials.client.id": "sasl.oauthbearer.client.id",
    "sasl.oauthbearer.client.credentials.client.secret": "sasl.oauthbearer.client.secret",
}
_ONLY_JAVA: Final = (_JAAS, "ssl.keystore.type", "ssl.keystore.key", "ssl.keystore.certificate.chain")
"""The settings that show, as a trust store does, that a file is for the Java client."""
_HASHED_NAME: Final = r"[0-9a-f]{8}\.\d+"
"""The files that OpenSSL reads in a directory of CAs."""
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

    return {entry.name: entry.value.strip() for entry in read_properties(path, _without_escapes_for_librdkafka)}


def command_settings(args: argparse.Namespace) -> Mapping[str, str]:
    """Return the settings in --command-config. Raises OSError or ConfigError.

    The file is read only once, because it may be a pipe, as with `<(...)` in a shell.
    """
    if not hasattr(args, "command_settings"):
        args.command_settings = with_provided_values(read_settings(args.command_config))
    settings: Mapping[str, str] = args.command_settings
    return settings


def _without_escapes_for_librdkafka(text: str) -> str:
    names = re.findall(r"(?m)^[ \t]*([\w.]+)", text)
    if not _is_for_java(names) and any(name in _ONLY_LIBRDKAFKA for name in names):
        text = re.sub(_SHARED_SECRET_LINE, _with_escaped_backslashes, text)
    return re.sub(_LIBRDKAFKA_LINE, _with_escaped_backslashes, text)


def _is_for_java(names: Iterable[str]) -> bool:
    return any(name in _ONLY_JAVA or name.startswith("ssl.truststore.") for name in names)


def with_provided_values(settings: Mapping[str, str]) -> dict[str, str]:
    """Replace the variables of `config.providers`, such as `${file:PATH:KEY}`. Raises ConfigError.

    The result names no providers, so that a second call leaves a secret alone that looks like a variable.
    """
    if "config.providers" not in settings:
        return dict(settings)
    from klamm.launch.config_providers import ConfigProviders

    providers = ConfigProviders(settings, os.environ)
    return {name: providers.resolve(name, text) for name, text in settings.items() if name != "config.providers"}


def _with_escaped_backslashes(line: re.Match[str]) -> str:
    return line[0].replace("\\", "\\\\")


@cache  # a command can read its settings for both the brokers and the registry
def _warn(text: str) -> None:
    from klamm.system.plain_text import plain

    print(f"klamm: warning: {plain(text)}", file=sys.stderr)


def access_from(settings: Mapping[str, str]) -> ClientSecurity:
    """Build the TLS context and SASL login from Kafka client settings. Raises ConfigError."""
    if not settings:
        return OPEN
    from klamm.server.config.values import ConfigError  # imported late: most health checks have no settings

    settings = with_provided_values(settings)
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
    from klamm.server.security.tls.stores import settings_of_client

    texts, names = dict(settings), {}
    if not _is_for_java(settings):
        for key, prefix in _LIBRDKAFKA_PEM.items():
            if key.startswith("ssl.keystore.") and settings.get("ssl.keystore.location"):
                continue  # both clients read a PKCS#12 file under this name
            if text := settings.get(f"{prefix}.pem"):
                texts[key], names[key] = text, f"{prefix}.pem"
            elif text := _pem_files(f"{prefix}.location", settings.get(f"{prefix}.location", "")):
                texts[key], names[key] = text, f"{prefix}.location"
        _warn_of_unused_tls_settings(texts)
    elif not _has_trust_store(settings):
        for name in ("ssl.ca.location", "ssl.ca.pem"):
            if settings.get(name, "") not in ("", "probe"):
                _warn(f"ignored {name}, because the file has the Java client's settings: set ssl.truststore.location")
    if not _has_trust_store(texts) and (default_store := _java_trust_store()):
        texts = {name: text for name, text in texts.items() if not name.startswith("ssl.truststore.")}
        for key, (name, value) in default_store.items():
            texts[key], names[key] = value, f"-D{name} in KAFKA_OPTS"
    if texts.get(_HOST_CHECK) == "none":
        texts[_HOST_CHECK] = ""
    return settings_of_client(texts)._replace(name=lambda key: names.get(key, key))


def _has_trust_store(settings: Mapping[str, str]) -> bool:
    """Return whether the settings name CAs. Templates often have only `ssl.truststore.type`, or an empty location."""
    return bool(settings.get("ssl.truststore.location") or settings.get("ssl.truststore.certificates"))


def _java_trust_store() -> dict[str, tuple[str, str]]:
    """Return the JVM's default trust store from KAFKA_OPTS: the system property and value for each Kafka setting."""
    from klamm.server.config.sources.system_properties import system_properties

    properties = system_properties(os.environ)
    if properties.get("javax.net.ssl.trustStore", "NONE") == "NONE":
        return {}
    names = {"location": "trustStore", "password": "trustStorePassword", "type": "trustStoreType"}
    full_names = {f"ssl.truststore.{key}": f"javax.net.ssl.{name}" for key, name in names.items()}
    return {key: (name, properties[name]) for key, name in full_names.items() if name in properties}


def _issuer_trust(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the login options with librdkafka's CAs for the token issuer."""
    text = settings.get("https.ca.pem") or _pem_files("https.ca.location", settings.get("https.ca.location", ""))
    return {"ssl.truststore.type": "PEM", "ssl.truststore.certificates": text} if text else {}


def _pem_files(name: str, path: str) -> str:
    """Return the text of a PEM file, or of a directory of CAs.

    If there is none, this warns and returns "". The path may only exist where the file's application runs.
    """
    from klamm.system.text_files import read_text

    if path in ("", "probe"):  # librdkafka's word for the system's CAs
        return ""
    try:
        paths = [path]
        if os.path.isdir(path):
            paths = [os.path.join(path, each) for each in os.listdir(path) if re.fullmatch(_HASHED_NAME, each)]
        text = "\n".join(read_text(each, errors="replace") for each in paths).strip()
        problem = "" if text else "it has no certificate or key"
    except OSError as error:
        text, problem = "", str(error.strerror)
    if problem:
        instead = "; using the system's CAs" if name.endswith(".ca.location") else ""
        _warn(f"ignored {name}={path}: {problem}{instead}")
    return text


def _warn_of_unused_tls_settings(texts: Mapping[str, str]) -> None:
    if texts.get("ssl.crl.location"):
        _warn("ignored ssl.crl.location: klamm's commands check no revocation list")
    if texts.get("enable.ssl.certificate.verification", "").lower() == "false":
        _warn("ignored enable.ssl.certificate.verification=false: klamm's commands always verify certificates")
    if "ssl.keystore.certificate.chain" in texts and "ssl.keystore.key" not in texts:
        _warn("ignored the client certificate: it needs ssl.key.location or ssl.key.pem")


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

    settings = with_provided_values(settings)
    settings = {name: settings[alias] for alias, name in _ALIASES.items() if alias in settings} | settings
    if _JAAS in settings:
        try:
            return parse_jaas(settings[_JAAS])[0].options
        except ValueError as error:
            raise ConfigError(_JAAS, None, str(error)) from None
    location = "a JAAS file that KAFKA_OPTS names"
    for variable in settings_from({"KAFKA_OPTS": os.environ.get("KAFKA_OPTS", "")}):
        location = variable.value
        if modules := read_jaas_file(location, system_properties(os.environ)).get(_SECTION):
            if "sasl.username" in settings:
                _warn(f"ignored sasl.username: the login comes from {location}, which KAFKA_OPTS names")
            return options_of(modules, _MODULES.get(mechanism, "ScramLoginModule"))
    names = _LIBRDKAFKA_OAUTH if mechanism == "OAUTHBEARER" else _LIBRDKAFKA_PASSWORD
    is_librdkafka = _LIBRDKAFKA_MECHANISM in settings or any(name in settings for name in names.values())
    if is_librdkafka:
        for name in names.values():
            if not settings.get(name):
                raise ConfigError(name, None, f"a value, because {mechanism} needs {' and '.join(names.values())}")
        pairs = (each.partition("=") for each in settings.get("sasl.oauthbearer.extensions", "").split(",") if each)
        extensions = {f"extension_{name.strip()}": value.strip() for name, _, value in pairs}
        return {option: settings[name] for option, name in names.items()} | extensions | _issuer_trust(settings)
    expected = f"a login module with the options username and password, or the section {_SECTION} in {location}"
    raise ConfigError(_JAAS, None, expected)
