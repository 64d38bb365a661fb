"""Translates the certificate and user variables of Bitnami's Kafka image into settings, with the image's defaults.

The variables only fill in what the settings leave unset. For example, a node with its own key store and login modules
neither needs Bitnami's certificate files nor gets its well-known default password.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from typing import Final

from klamm.metadata.scram_keys import MECHANISMS as SCRAM
from klamm.server.config.listener_settings import jaas_config
from klamm.server.config.listeners import CONTROLLER_NAMES, PROTECTED
from klamm.server.config.sources.environment import JAAS_FILE, LISTENER_CLIENT_AUTH, file_content, is_for_bitnami
from klamm.server.config.sources.image_variables import CLIENT_AUTH, CLIENT_AUTH_LEVELS, ImageSettings, add_stores
from klamm.server.config.values import ConfigError

CONFIG_DIR: Final = "/opt/bitnami/kafka/config"
MOUNTED_DIR: Final = "/bitnami/kafka/config"
"""The directory in which users mount files. Bitnami's image copies the files to `CONFIG_DIR`."""
DEFAULT_PASSWORD: Final = "bitnami"
CONTROLLER_USER: Final = "controller_user"

_DEFAULT: Final = "default of Bitnami's image"
_ITEM: Final = r"[^,;\s]+"
_USERS, _PASSWORDS = "KAFKA_CLIENT_USERS", "KAFKA_CLIENT_PASSWORDS"
_TYPE, _TRUST_STORE = "KAFKA_TLS_TYPE", "KAFKA_TLS_TRUSTSTORE_FILE"
_STORE_PASSWORD, _CLIENT_AUTH = "KAFKA_CERTIFICATE_PASSWORD", "KAFKA_TLS_CLIENT_AUTH"
_OLD_NAMES: Final = {
    _USERS: "KAFKA_BROKER_USER",
    _PASSWORDS: "KAFKA_BROKER_PASSWORD",
    "KAFKA_CLIENT_LISTENER_NAME": "KAFKA_CLIENT_LISTENER",
}
_MECHANISMS: Final = "sasl.enabled.mechanisms"
_PASSWORD_MECHANISMS: Final = ("PLAIN", *SCRAM)
# Kind of connection between nodes -> the default user, and the setting with the mechanism.
_NODE_LOGINS: Final = {
    "INTER_BROKER": ("user", "sasl.mechanism.inter.broker.protocol"),
    "CONTROLLER": (CONTROLLER_USER, "sasl.mechanism.controller.protocol"),
}
DEFAULT_USERS: Final = frozenset(user for user, _ in _NODE_LOGINS.values())
_KEY_STORE: Final = ("ssl.keystore.location", "ssl.keystore.key")
_TRUSTED: Final = ("ssl.truststore.location", "ssl.truststore.certificates")


def image_settings(environ: Mapping[str, str], given: Mapping[str, str]) -> ImageSettings:
    """Return the settings that come from the key store and user variables of the supported Kafka container images.

    `given` holds the settings from all other sources. This reads the files that the variables name. Raises ConfigError.
    """
    image = ImageSettings(environ, given)
    add_stores(image)
    if is_for_bitnami(environ):
        if image.entries("process.roles") == ("controller",):
            try:
                image.scram_users |= _scram_users_of_brokers(ImageSettings(environ, given))
            except ConfigError as error:  # a controller runs without them, and its cluster may have them already
                image.warnings.append(f"this controller creates no SCRAM users for the brokers: {error}")
        _add_bitnami(image)
    return image


def _scram_users_of_brokers(image: ImageSettings) -> dict[tuple[str, str], str]:
    """Return the users that a dedicated controller creates for the listeners that only the brokers open.

    A password that no variable sets is left out, because the brokers' variables may have another one.
    """
    # The last listener decides a user's password, and the brokers must be able to log in to each other.
    image.listeners = dict(sorted(image.known_listeners.items(), key=lambda item: item[0] == _between_brokers(image)))
    image.opened = list(image.listeners)
    _add_logins(image)
    chosen = _client_users(image) if image.scram_users and _value(image, _PASSWORDS) else {}
    return {key: word for key, word in image.scram_users.items() if word != DEFAULT_PASSWORD or key[1] in chosen}


def _add_bitnami(image: ImageSettings) -> None:
    """Add the settings from Bitnami's variables. Raises ConfigError, whose message never contains a password."""
    protocols = set(image.listeners.values())
    if image.variable("ALLOW_PLAINTEXT_LISTENER").lower() in ("no", "false", "0") and not protocols & PROTECTED:
        raise ConfigError("ALLOW_PLAINTEXT_LISTENER", None, "yes, as no listener has TLS or SASL")
    if image.has_tls:
        _add_stores(image)
        _add_client_auth(image, _CLIENT_AUTH, CLIENT_AUTH)
    else:
        for variable in (_TYPE, _TRUST_STORE, _STORE_PASSWORD, _CLIENT_AUTH):
            image.ignore(variable, "no listener has TLS")
    for variable in image.variables():
        if match := re.fullmatch(LISTENER_CLIENT_AUTH, variable):
            _add_client_auth_of_listener(image, variable, match[1])
    if any(protocol.startswith("SASL_") for protocol in protocols):
        _add_logins(image)
    elif not image.scram_users:
        image.ignore(_USERS, "no listener has SASL")


def _mounted_dir(image: ImageSettings) -> str:
    return image.path(image.variable("KAFKA_MOUNTED_CONF_DIR") or MOUNTED_DIR)


def _find(image: ImageSettings, name: str) -> str | None:
    """Return the path of a file in the image's mounted or built-in config directory, or None if it is in neither."""
    paths = f"{_mounted_dir(image)}/{name}", image.path(f"{CONFIG_DIR}/{name}")
    return next(filter(os.path.isfile, paths), None)


def _value(image: ImageSettings, variable: str) -> str:
    """Return the value of an environment variable. If it is also set under its deprecated name, that value wins."""
    return image.variable(_OLD_NAMES.get(variable, variable)) or image.variable(variable)


# -- TLS --


def _add_stores(image: ImageSettings) -> None:
    kind = image.variable(_TYPE).upper() or "JKS"
    if kind not in ("JKS", "PEM"):
        raise ConfigError(_TYPE, image.variable(_TYPE), "JKS or PEM")
    key_name, trust_name = (f"certs/kafka.{store}.{kind.lower()}" for store in ("keystore", "truststore"))
    key_store = _find(image, key_name)
    trust_store = image.path(image.variable(_TRUST_STORE)) if image.variable(_TRUST_STORE) else _find(image, trust_name)
    needs_key = any(image.listeners[name].endswith("SSL") for name in image.opened) and not image.has(*_KEY_STORE)
    if needs_key or (key_store and trust_store):
        # Bitnami's image does not add this default if a server.properties is mounted.
        if not image.variable(_CLIENT_AUTH) and not os.path.isfile(f"{_mounted_dir(image)}/server.properties"):
            image.add_default(_DEFAULT, CLIENT_AUTH, "required")
        if not any(name in image.texts for name in _KEY_STORE):
            _add_key_store(image, kind, _required(image, key_name))
        if not trust_store and not image.has(*_TRUSTED):
            _required(image, trust_name)
    if any(name in image.texts for name in _TRUSTED):
        if image.texts.get(_TRUSTED[0]) != trust_store:
            image.ignore(_TRUST_STORE, "a setting names the trust store")
    elif trust_store:
        image.add(_TRUST_STORE if image.variable(_TRUST_STORE) else _DEFAULT, _TRUSTED[0], trust_store)
    if image.variable(_TYPE):
        image.add_default(_TYPE, "ssl.keystore.type", kind)
        image.add_default(_TYPE, "ssl.truststore.type", kind)
    if password := image.variable(_STORE_PASSWORD):
        # PEM stores have no password.
        for part in ("key", "keystore", "truststore") if kind == "JKS" else ("key",):
            image.add_default(_STORE_PASSWORD, f"ssl.{part}.password", password)


def _add_key_store(image: ImageSettings, kind: str, path: str) -> None:
    if kind == "JKS":
        image.add(_DEFAULT, "ssl.keystore.location", path)
        return
    image.add(path, "ssl.keystore.certificate.chain", file_content(_TYPE, path))
    key_path = _required(image, "certs/kafka.keystore.key")
    image.add(key_path, "ssl.keystore.key", file_content(_TYPE, key_path))


def _required(image: ImageSettings, name: str) -> str:
    path = _find(image, name)
    if path is None:
        places = f"{CONFIG_DIR}/{name} or {_mounted_dir(image)}/{name}"
        raise ConfigError(_TYPE, None, f"the file {places}, as a listener has TLS")
    return path


def _add_client_auth(image: ImageSettings, variable: str, name: str) -> None:
    """Set the client authentication setting `name` from the environment variable `variable`.

    If both are set, the stricter level wins, because releases of Bitnami's image disagree on which of the two takes
    precedence.
    """
    level, configured = image.variable(variable).lower(), image.texts.get(name, "none").strip().lower()
    if not level:
        return
    if level not in CLIENT_AUTH_LEVELS:
        raise ConfigError(variable, image.variable(variable), f"one of {', '.join(CLIENT_AUTH_LEVELS)}")
    if name in image.texts and configured != level:
        image.warnings.append(f"{variable} is {level}, but {name} is {configured}: the stricter one applies")
    if configured in CLIENT_AUTH_LEVELS:
        image.add(variable, name, max(level, configured, key=CLIENT_AUTH_LEVELS.index))


def _add_client_auth_of_listener(image: ImageSettings, variable: str, listener: str) -> None:
    if image.known_listeners.get(listener, "").endswith("SSL"):
        _add_client_auth(image, variable, f"listener.name.{listener.lower()}.{CLIENT_AUTH}")
    elif listener in image.known_listeners or not image.has_tls or image.variable(variable).lower() == "none":
        image.ignore(variable, f"no listener {listener} has TLS")
    else:
        raise ConfigError(variable, None, f"the name of a listener in it: {', '.join(image.known_listeners)}")


# -- SASL --


def _add_logins(image: ImageSettings) -> None:
    if not image.has("sasl.kerberos.service.name", "gssapi.sasl.jaas.config"):  # Kafka's default is GSSAPI
        image.add_default(_DEFAULT, _MECHANISMS, ",".join(_PASSWORD_MECHANISMS))
    jaas_file = _find(image, "kafka_jaas.conf")
    if jaas_file is not None:
        image.add_default(jaas_file, JAAS_FILE, jaas_file)
    has_users = bool(_value(image, _USERS) or _value(image, _PASSWORDS))
    uses_file = jaas_file is not None or (JAAS_FILE in image.texts and not has_users)
    kinds = dict.fromkeys(map(str.upper, image.entries(CONTROLLER_NAMES)), "CONTROLLER")
    kinds[_between_brokers(image)] = "INTER_BROKER"
    for listener, protocol in image.listeners.items():
        if protocol.startswith("SASL_"):
            _add_listener(image, listener, kinds.get(listener), has_users, uses_file)


def _add_listener(image: ImageSettings, listener: str, kind: str | None, has_users: bool, uses_file: bool) -> None:
    """Add a listener's login modules and SCRAM users.

    `kind` is a key of `_NODE_LOGINS`, or None for a client listener.
    """
    prefix = f"listener.name.{listener.lower()}."
    node_mechanism = image.texts.get(_NODE_LOGINS[kind][1], "").strip() if kind else ""
    if (
        kind == "CONTROLLER"
        and node_mechanism in _PASSWORD_MECHANISMS
        and not uses_file
        and not image.has(f"{prefix}{node_mechanism.lower()}.sasl.jaas.config")
    ):
        image.add_default(_DEFAULT, prefix + _MECHANISMS, node_mechanism)
    for mechanism in image.entries(prefix + _MECHANISMS) or image.entries(_MECHANISMS):
        if mechanism not in _PASSWORD_MECHANISMS or (listener not in image.opened and mechanism != node_mechanism):
            continue
        name = f"{prefix}{mechanism.lower()}.sasl.jaas.config"
        needs_module = name not in image.texts and not uses_file
        # A dedicated controller may write the bootstrap records, so it needs the clients' SCRAM users too.
        is_for_clients = kind != "CONTROLLER" or mechanism in SCRAM
        users = _client_users(image) if is_for_clients and (needs_module or has_users) else {}
        login: dict[str, str] = {}
        if kind and (needs_module or image.variable(f"KAFKA_{kind}_PASSWORD")):
            login = _node_login(image, kind)
            if mechanism in (node_mechanism, "PLAIN"):
                users[login["username"]] = login["password"]
        if mechanism in SCRAM:
            _add_scram_users(image, mechanism, users)
        elif not needs_module and has_users and is_for_clients:
            image.ignore(_USERS, f"for PLAIN on {listener}, a login module is set")
        if needs_module:
            options = login | {f"user_{user}": secret for user, secret in users.items() if mechanism not in SCRAM}
            image.add(_USERS, name, jaas_config(mechanism, options))


def _add_scram_users(image: ImageSettings, mechanism: str, users: Mapping[str, str]) -> None:
    for user, password in users.items():
        if image.scram_users.get((mechanism, user), password) != password:
            image.warnings.append(
                f"{user} has two passwords, but {mechanism} stores only that of the last listener:"
                " give the nodes other names in KAFKA_INTER_BROKER_USER and KAFKA_CONTROLLER_USER"
            )
        image.scram_users[mechanism, user] = password


def _between_brokers(image: ImageSettings) -> str:
    """Return the name of the inter-broker listener."""
    name = image.texts.get("inter.broker.listener.name") or image.texts.get(
        "security.inter.broker.protocol", "INTERNAL"
    )
    return name.strip().upper()


def _client_users(image: ImageSettings) -> dict[str, str]:
    """Return the clients' passwords by user name."""
    users = re.findall(_ITEM, _value(image, _USERS) or "user")
    passwords = re.findall(_ITEM, _password(image, _PASSWORDS))
    if len(users) != len(passwords) or not users:
        expected = f"a password for each of the {len(users)} users in {_USERS}, not {len(passwords)}"
        raise ConfigError(_PASSWORDS, None, f"{expected}; commas, semicolons and spaces separate them")
    return dict(zip(users, passwords, strict=True))


def _node_login(image: ImageSettings, kind: str) -> dict[str, str]:
    """Return the username and password with which this node connects to other nodes."""
    user, variable = image.variable(f"KAFKA_{kind}_USER") or _NODE_LOGINS[kind][0], f"KAFKA_{kind}_PASSWORD"
    # The image's default password must not replace the password that the same user has as a client.
    known = _client_users(image) if _value(image, _PASSWORDS) and not image.variable(variable) else {}
    return {"username": user, "password": known.get(user) or _password(image, variable)}


def _password(image: ImageSettings, variable: str) -> str:
    if not _value(image, variable):
        image.warnings.append(f"{variable} is not set: the published password of Bitnami's image is used")
    password, old_name = _value(image, variable) or DEFAULT_PASSWORD, _OLD_NAMES.get(variable, variable)
    if DEFAULT_PASSWORD in re.findall(_ITEM, password):
        image.with_default_password.add(old_name if image.variable(old_name) else variable)
    return password


# -- clients --


def client_settings(image: ImageSettings) -> dict[str, str]:
    """Return the settings for the image's producer.properties and consumer.properties. Raises ConfigError.

    `image` is the result of `image_settings`.
    """
    stores = ("ssl.keystore.", "ssl.truststore.", "ssl.key.password")
    settings = {name: text for name, text in image.texts.items() if name.startswith(stores)}
    listener = _value(image, "KAFKA_CLIENT_LISTENER_NAME").upper() or "CLIENT"
    protocol = image.listeners.get(listener, "")
    if protocol in PROTECTED:
        settings["security.protocol"] = protocol
    enabled = image.entries(f"listener.name.{listener.lower()}.{_MECHANISMS}") or image.entries(_MECHANISMS)
    strongest = next((name for name in reversed(_PASSWORD_MECHANISMS) if name in enabled), "")
    mechanism = image.variable("KAFKA_CLIENT_SASL_MECHANISM") or strongest
    if protocol.startswith("SASL_") and mechanism in _PASSWORD_MECHANISMS:
        user, password = next(iter(_client_users(image).items()))
        settings["sasl.mechanism"] = mechanism
        settings["sasl.jaas.config"] = jaas_config(mechanism, {"username": user, "password": password})
    return settings
