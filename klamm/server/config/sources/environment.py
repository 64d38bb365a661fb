"""Reads settings from environment variables, following the rules of the Kafka container images.

For example, `KAFKA_NUM_PARTITIONS` sets `num.partitions`. The prefix is dropped and the rest is lower-cased; `_`
becomes a dot, `__` an underscore and `___` a dash. Bitnami's image uses the prefix `KAFKA_CFG_`. Escapes in values are
resolved, because the images write the values to a properties file. Most empty variables are ignored, because compose
files and CI jobs often define them.

KAFKA_LOG4J_ROOT_LOGLEVEL sets the log level, and KAFKA_OPTS can name the JAAS file.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping
from typing import Final

from klamm.server.config.definitions import broker_key, listener_base_name
from klamm.server.config.values import ConfigError
from klamm.system.properties import PropertiesError, unescape_value
from klamm.tuples import NamedTuple

PREFIX: Final = "KAFKA_"
BITNAMI_PREFIX: Final = "KAFKA_CFG_"
CREATE_TOPICS: Final = "KAFKA_CREATE_TOPICS"
IN_CONTAINER: Final = "KLAMM_IN_CONTAINER"
CONTAINER_ROOT: Final = "klamm container root"
"""The key under which `klamm testcontainers` adds the folder with a container's files to the container's variables."""

# Variables that the startup scripts of Kafka and its images read. They are not broker settings.
IMAGE_ONLY: Final = frozenset(
    {
        CREATE_TOPICS,
        f"{CREATE_TOPICS}_SEPARATOR",
        "KAFKA_VERSION",
        "KAFKA_HEAP_OPTS",
        "KAFKA_LOG4J_OPTS",
        "KAFKA_OPTS",
        "KAFKA_JMX_OPTS",
        "KAFKA_JMX_PORT",
        "KAFKA_JVM_PERFORMANCE_OPTS",
        "KAFKA_GC_LOG_OPTS",
        "KAFKA_LOG4J_ROOT_LOGLEVEL",
        "KAFKA_LOG4J_LOGGERS",
        "KAFKA_TOOLS_LOG4J_LOGLEVEL",
        "KAFKA_JMX_HOSTNAME",
        "KAFKA_HOME",
        "KAFKA_ENABLE_KRAFT",
        "KAFKA_KRAFT_CLUSTER_ID",
    }
)

# Variables of the Apache and Confluent images that name a file, and the setting that gets its path or content.
STORE_VARIABLES: Final = {
    "KAFKA_SSL_KEYSTORE_FILENAME": "ssl.keystore.location",
    "KAFKA_SSL_KEYSTORE_CREDENTIALS": "ssl.keystore.password",
    "KAFKA_SSL_KEY_CREDENTIALS": "ssl.key.password",
    "KAFKA_SSL_TRUSTSTORE_FILENAME": "ssl.truststore.location",
    "KAFKA_SSL_TRUSTSTORE_CREDENTIALS": "ssl.truststore.password",
}
LISTENER_CLIENT_AUTH: Final = r"KAFKA_TLS_(.+)_CLIENT_AUTH"
# Variables of Bitnami's image for certificates and users.
_BITNAMI: Final = (
    r"KAFKA_(CLIENT_(USERS|PASSWORDS|LISTENER|LISTENER_NAME|SASL_MECHANISM)|(INTER_BROKER|CONTROLLER|BROKER)_"
    r"(USER|PASSWORD)|CERTIFICATE_PASSWORD|MOUNTED_CONF_DIR|TLS_(TYPE|TRUSTSTORE_FILE|(.+_)?CLIENT_AUTH))"
)
# Bitnami's image can also read each of these variables from a file, whose path is in NAME_FILE.
_FROM_FILES: Final = rf"({_BITNAMI}|KAFKA_(OPTS|(KRAFT_)?CLUSTER_ID|CFG_SASL_ENABLED_MECHANISMS))_FILE"
# For these settings, an empty string means something other than the default.
_EMPTY_IS_A_VALUE: Final = frozenset(
    {"ssl.endpoint.identification.algorithm", "ssl.cipher.suites", "super.users", "log.cleanup.policy"}
)


LOG_LEVEL: Final = "KAFKA_LOG4J_ROOT_LOGLEVEL"
_LOG_LEVELS: Final = {
    "ALL": "debug",
    "TRACE": "debug",
    "DEBUG": "debug",
    "INFO": "info",
    "WARN": "warning",
    "ERROR": "error",
    "FATAL": "error",
    "OFF": "error",
}
"""Maps each log4j level to the nearest klamm log level."""


JAAS_FILE: Final = "java.security.auth.login.config"
_JAAS_OPTION: Final = rf"""-D{re.escape(JAAS_FILE)}=(?:"([^"]+)"|(\S+))"""


class Variable(NamedTuple):
    """An environment variable, and the setting that it sets."""

    variable: str
    name: str
    value: str


def setting_name(variable: str) -> str:
    """Return the setting that a variable sets, e.g. listener.name.sasl_ssl.x for KAFKA_LISTENER_NAME_SASL__SSL_X."""
    # These are the replacements that the image's KafkaDockerWrapper makes, in the same order.
    lowered = variable.removeprefix(BITNAMI_PREFIX).removeprefix(PREFIX).lower()
    name = lowered.replace("_", ".").replace("...", "-").replace("..", "_")
    if variable.startswith(BITNAMI_PREFIX):
        # Bitnami's image keeps the underscore of the listeners SASL_SSL and SASL_PLAINTEXT.
        kept = re.sub(r"^(listener\.name\.[^.]*sasl)\.(ssl|plaintext)\.", r"\1_\2.", name)
        if kept != name and broker_key(kept) is not None:
            return kept
    return name


def settings_from(environ: Mapping[str, str]) -> list[Variable]:
    """Return the settings that the variables in `environ` set, sorted by variable name.

    Variables that only configure Kafka's startup scripts are skipped, and so are most empty variables. `KAFKA_X` takes
    precedence over `KAFKA_CFG_X`. Raises ConfigError for an invalid escape in a value.
    """
    names = [name for name in environ if name.startswith(PREFIX) and _is_setting(name, environ[name])]
    names.sort(key=lambda name: (not name.startswith(BITNAMI_PREFIX), name))
    jaas_file = re.search(_JAAS_OPTION, environ["KAFKA_OPTS"]) if "KAFKA_OPTS" in environ else None
    options = [] if jaas_file is None else [Variable("KAFKA_OPTS", JAAS_FILE, jaas_file[1] or jaas_file[2])]
    return options + [
        Variable(name, setting_name(name), _value(name, environ[name]))
        for name in names
        if name not in (PREFIX, BITNAMI_PREFIX)
    ]


def _is_setting(variable: str, text: str) -> bool:
    if variable in IMAGE_ONLY or variable in STORE_VARIABLES or re.fullmatch(_BITNAMI, variable):
        return False
    name = setting_name(variable)
    return bool(text.strip()) or (listener_base_name(name) or name) in _EMPTY_IS_A_VALUE


def _value(variable: str, text: str) -> str:
    if variable.endswith("_LISTENERS"):
        # testcontainers for .NET ends the list with a comma, which Kafka accepts before 4.0.
        text = text.rstrip(", ")
    try:
        return unescape_value(text)
    except PropertiesError:
        raise ConfigError(variable, None, "four hexadecimal digits after \\u, or \\\\ for a backslash") from None


def is_for_bitnami(environ: Mapping[str, str]) -> bool:
    """Return whether any variable specific to Bitnami's image is set."""
    names = (name for name in environ if name.startswith(PREFIX) and environ[name].strip())
    return any(name.startswith(BITNAMI_PREFIX) or re.fullmatch(_BITNAMI, name) for name in names)


def has_image_variables(environ: Mapping[str, str]) -> bool:
    """Return whether any key store or user variables are set, which `bitnami.image_settings` turns into settings."""
    return is_for_bitnami(environ) or not STORE_VARIABLES.keys().isdisjoint(environ)


def with_file_contents(environ: Mapping[str, str]) -> dict[str, str]:
    """Return `environ` with each of Bitnami's NAME_FILE variables replaced by NAME, set to the file's content.

    Raises ConfigError for an unreadable file. This is stricter than Bitnami's image, which ignores such a file and then
    uses its default password.
    """
    result = dict(environ)
    for name, path in environ.items():
        if name.startswith(PREFIX) and name.endswith("_FILE") and path.strip() and re.fullmatch(_FROM_FILES, name):
            del result[name]
            text = result[name.removesuffix("_FILE")] = file_content(name, container_path(environ, path.strip()))
            if not text.strip() and "PASSWORD" in name and "CERTIFICATE" not in name:
                raise ConfigError(name, path, "a file with a password, not an empty one")
    return result


def is_in_container(environ: Mapping[str, str]) -> bool:
    """Return whether the node runs in klamm's image or under `klamm testcontainers`."""
    return environ.get(IN_CONTAINER) == "1" or CONTAINER_ROOT in environ


def is_bitnami_outside_container(environ: Mapping[str, str]) -> bool:
    """Return whether the defaults of Bitnami's image apply, but no published ports limit who can reach the node."""
    return is_for_bitnami(environ) and not is_in_container(environ)


def container_path(environ: Mapping[str, str], path: str) -> str:
    """Return where a container's file is on this machine. The path changes only under `klamm testcontainers`."""
    root = environ.get(CONTAINER_ROOT)
    return path if root is None else root + posixpath.normpath(f"/{path.lstrip('/')}")


def file_content(variable: str, path: str) -> str:
    """Return the content of the file that a variable names, without trailing newlines. Raises ConfigError."""
    from klamm.log.disk.disk import RealDisk
    from klamm.system.text_files import AS_LATIN_1, decode_text

    try:
        return decode_text(RealDisk().read(path), errors=AS_LATIN_1).rstrip("\r\n")
    except OSError as error:
        raise ConfigError(variable, path, f"a readable file: {error.strerror}") from None


def cluster_id_from(environ: Mapping[str, str]) -> str | None:
    """Return the cluster id to format the storage with, or None if it is not set."""
    return environ.get("CLUSTER_ID") or environ.get("KAFKA_KRAFT_CLUSTER_ID") or None


def log_level_from(environ: Mapping[str, str]) -> str | None:
    """Return the log level as a `--log-level` value, or None if it is not set. Raises ConfigError if it is unknown."""
    text = environ.get(LOG_LEVEL, "").strip()
    if not text:
        return None
    level = _LOG_LEVELS.get(text.upper())
    if level is None:
        raise ConfigError(LOG_LEVEL, text, f"one of {', '.join(_LOG_LEVELS)}")
    return level
