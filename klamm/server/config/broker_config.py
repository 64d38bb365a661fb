"""Loads a node's configuration from several layers. Every value is parsed and validated, and its origin is recorded.

From lowest to highest precedence, the layers are Kafka's defaults, the profile (a set of klamm's own defaults), the
properties file, the environment and the command line. The caller passes in the file's content and the environment.

An invalid value is an error in any layer. An unknown name is an error in the file and on the command line. In the
environment it is only a warning, because other programs use the environment too
(klamm/server/README.md).
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from functools import cached_property
from types import MappingProxyType
from typing import TYPE_CHECKING, Final, cast

from klamm.server.config import broker_rules
from klamm.server.config.definitions import BROKER, definitions, unknown
from klamm.server.config.keys import REQUIRED, ConfigKey, Required, Value
from klamm.server.config.layers import HIDDEN_BY, Layers, first_with_unit
from klamm.server.config.listener_settings import ListenerSettings, ignored_forms, prefixed_key
from klamm.server.config.listeners import (
    ADVERTISED,
    ANY_HOST,
    LISTENERS,
    Listeners,
    check_listeners,
    resolve_listeners,
)
from klamm.server.config.setting import DEFAULT, DYNAMIC, ENVIRONMENT, OVERRIDE, PROFILE, PROPERTIES, Origin, Setting
from klamm.server.config.sources import environment, profiles
from klamm.server.config.sources.client_listener import OLD_ADVERTISED, advertised_at, listeners_for, with_address
from klamm.server.config.sources.system_properties import not_applied, system_properties
from klamm.server.config.unsupported import refuse_unsupported
from klamm.server.config.values import ConfigError, Paths, parse, split_list
from klamm.system.addresses import Address, parse_address, parse_voters
from klamm.system.paths import absolute
from klamm.system.properties import Property

if TYPE_CHECKING:
    from klamm.server.config.sources.image_variables import ImageSettings

# BrokerConfig has methods named `int` and `bool`, which shadow the built-in types in the class's annotations.
Integer = int
Boolean = bool

_NAME: Final = r"[a-z]+(\.[a-z0-9_-]+)+"
_DIRECTORY_LISTS: Final = frozenset({"log.dirs", "log.dir", "cordoned.log.dirs"})


class BrokerConfig:
    """A node's static configuration, which is immutable.

    The getters take Kafka's setting names, and raise KeyError for an unknown name. Dynamic changes are stored in the
    metadata, and `layers()` combines them with the static settings.
    """

    def __init__(
        self,
        settings: Mapping[str, Setting],
        warnings: Iterable[str] = (),
        cluster_id: str | None = None,
        java_properties: Mapping[str, str] = MappingProxyType({}),
    ) -> None:
        """Validate the already merged `settings`. Callers should use `load` instead.

        Raises ConfigError if settings are missing or contradict each other.
        """
        self._settings = _with_synonyms(settings)
        self._keys = definitions(BROKER)
        self.cluster_id = cluster_id
        """The cluster id to format the storage with, from CLUSTER_ID, or None if that is not set."""
        self.scram_users: Mapping[tuple[str, str], str] = {}
        """The SCRAM passwords to add when the storage is formatted, by (mechanism, user).

        They come from the environment variables of Bitnami's Kafka image.
        """
        self.with_default_password: set[str] = set()
        """The variables that have supplied that image's default password."""
        self.has_added_listener = False
        """Whether klamm added a controller listener to `listeners`. It does so for a single node that has none."""
        self.java_properties = java_properties
        """The system properties in KAFKA_OPTS."""
        for key in self._keys.values():
            if key.default is REQUIRED and key.name not in self._settings:
                raise ConfigError(key.name, None, "a value, as there is no default")
        check_listeners(self.listeners, self.roles)
        self.version_limits: Mapping[Integer, Integer] | None = None
        """The highest version that clients may use, by API key. A version of -1 disables the API.

        This is None if `klamm.api.versions` is not set.
        """
        if entries := self.strings("klamm.api.versions"):
            from klamm.server.config.version_limits import version_limits

            self.version_limits = version_limits(entries)
        self.warnings = (*warnings, *broker_rules.check(self), *(warning for _, warning in ignored_forms(self)))
        """Warnings for the node to log once."""

    @classmethod
    def load(
        cls,
        *,
        profile: str = profiles.KAFKA,
        properties: Iterable[Property] = (),
        properties_name: str = "server.properties",
        environ: Mapping[str, str] = MappingProxyType({}),
        overrides: Mapping[str, str] = MappingProxyType({}),
        overrides_name: str = "command line",
        host: str | None = None,
        port: Integer | None = None,
        exists: Callable[[str], Boolean] | None = None,
    ) -> BrokerConfig:
        """Merge all layers of a node's configuration.

        - `properties_name` and `overrides_name` say in error messages where a setting was set.
        - `host` and `port` replace the host and port of the first client listener.
        - `exists` returns whether a path exists on the node's disk.

        Raises ConfigError for invalid values, unknown names and contradictions.
        """
        if profile not in profiles.PROFILES:
            raise ConfigError("profile", profile, f"one of {', '.join(profiles.PROFILES)}")
        loading = _ConfigLoader()
        for name, text in profiles.PROFILES[profile].items():
            loading.add(name, text, Origin(PROFILE, f"profile {profile}"))
        loading.add_file(properties, properties_name)
        for variable in environment.settings_from(environ):
            loading.add(variable.name, variable.value, Origin(ENVIRONMENT, variable.variable))
        for name, text in overrides.items():
            loading.add(name, text, Origin(OVERRIDE, overrides_name))
        image = loading.add_image_variables(environ)
        refuse_unsupported(loading.settings)
        loading.complete(host, port, is_in_container=environment.is_in_container(environ))
        if exists is not None:
            loading.keep_split_directories(exists)
        if environment.CONTAINER_ROOT in environ:  # `klamm testcontainers` stands in for ZooKeeper
            loading.warnings = [each for each in loading.warnings if not each.startswith("zookeeper.")]
        java_properties = system_properties(environ)
        if (warning := not_applied(java_properties)) is not None:
            loading.warnings.append(warning)
        config = cls(loading.settings, loading.warnings, environment.cluster_id_from(environ), java_properties)
        config.has_added_listener = loading.has_added_listener
        if image is not None:
            config.scram_users, config.with_default_password = image.scram_users, image.with_default_password
        return config

    def of_listener(self, name: str) -> ListenerSettings:
        """Return the static TLS and SASL settings of a listener."""
        return ListenerSettings(self.static, name, self.listeners.security_protocols.get(name.upper(), name.upper()))

    def get(self, name: str, listener: str = "") -> Value | None:
        """Return a setting's value, or None if it is unset and has no default.

        If `listener` is given, return the value that applies to that listener.
        """
        if listener:
            return cast("Value | None", self.of_listener(listener).get(name))
        setting = self._settings.get(name)
        if setting is not None and setting.value is not None:
            return setting.value
        default = self._keys[name].default
        return None if isinstance(default, Required) else default

    def int(self, name: str, listener: str = "") -> Integer:
        """Return a SHORT, INT or LONG setting, which must have a value."""
        value = self.get(name, listener)
        if not isinstance(value, int) or isinstance(value, bool):
            raise TypeError(f"{name} is not an integer: {value!r}")
        return value

    long = int

    def double(self, name: str, listener: str = "") -> float:
        value = self.get(name, listener)
        if not isinstance(value, float):
            raise TypeError(f"{name} is not a double: {value!r}")
        return value

    def bool(self, name: str, listener: str = "") -> Boolean:
        value = self.get(name, listener)
        if not isinstance(value, bool):
            raise TypeError(f"{name} is not a boolean: {value!r}")
        return value

    def string(self, name: str, listener: str = "") -> str:
        """Return a STRING, CLASS or PASSWORD setting, which must have a value."""
        value = self.get(name, listener)
        if not isinstance(value, str):
            raise TypeError(f"{name} is not a string: {value!r}")
        return value

    def strings(self, name: str, listener: str = "") -> tuple[str, ...]:
        """Return a LIST setting, or an empty tuple if it has no value."""
        value = self.get(name, listener)
        if value is None and self._keys[name].type == "LIST":
            return ()
        if not isinstance(value, tuple):
            raise TypeError(f"{name} is not a list: {value!r}")
        return value

    list = strings

    def is_set(self, name: str) -> Boolean:
        """Return whether `name` is set explicitly, in any layer other than the defaults."""
        return name in self._settings

    def origin(self, name: str) -> Origin:
        """Return where the effective value of a setting comes from."""
        setting = self._settings.get(name)
        return setting.origin if setting is not None else Origin(DEFAULT, "")

    @cached_property
    def static(self) -> Mapping[str, str]:
        """The unparsed values of all explicitly set settings, which Kafka calls static broker configs."""
        return MappingProxyType({name: setting.text for name, setting in self._settings.items()})

    def changed(
        self,
        dynamic_default: Mapping[str, str] = MappingProxyType({}),
        dynamic_broker: Mapping[str, str] = MappingProxyType({}),
    ) -> BrokerConfig:
        """Return a copy of this configuration with the cluster-wide and then the per-broker dynamic settings applied.

        Raises ConfigError for invalid values and contradictions, in which case the change must be rejected. The copy's
        `static` layer includes the dynamic settings, so call `layers()` only on the original.
        """
        settings = dict(self._settings)
        for place, layer in (("all brokers", dynamic_default), ("this broker", dynamic_broker)):
            for name, text in layer.items():
                key, origin = prefixed_key(name), Origin(DYNAMIC, place)
                value = _parse(key, name, text, origin) if key is not None else None
                settings[name] = Setting(name, text, value, origin)
        for name, hiding in HIDDEN_BY.items():
            if hiding in dynamic_default or hiding in dynamic_broker:
                settings.pop(name, None)
        return BrokerConfig(settings, self.warnings, self.cluster_id, self.java_properties)

    def layers(
        self,
        resource: Mapping[str, str] = MappingProxyType({}),
        dynamic_default: Mapping[str, str] = MappingProxyType({}),
        dynamic_broker: Mapping[str, str] = MappingProxyType({}),
    ) -> Layers:
        """Combine the static settings with dynamic ones from the metadata, to describe or validate configs."""
        return Layers(self.static, dynamic_default, dynamic_broker, resource)

    @cached_property
    def listeners(self) -> Listeners:
        return resolve_listeners(self)

    @cached_property
    def roles(self) -> frozenset[str]:
        """The node's `process.roles`: "broker", "controller" or both."""
        return frozenset(self.strings("process.roles"))

    @property
    def is_broker(self) -> Boolean:
        return "broker" in self.roles

    @property
    def is_controller(self) -> Boolean:
        return "controller" in self.roles

    @property
    def node_id(self) -> Integer:
        return self.int("node.id")

    @cached_property
    def log_dirs(self) -> tuple[str, ...]:
        """The value of log.dirs, or of log.dir if log.dirs is not set."""
        return self.strings("log.dirs") or self.strings("log.dir")

    @property
    def metadata_log_dir(self) -> str:
        """metadata.log.dir, or the first log directory."""
        return str(self.get("metadata.log.dir") or self.log_dirs[0])

    @property
    def quorum_voters(self) -> dict[Integer, Address]:
        """The addresses in controller.quorum.voters, by node id. Empty if the voters are in the metadata (KIP-853)."""
        return parse_voters(self.strings("controller.quorum.voters")) or {}

    @property
    def quorum_bootstrap_servers(self) -> tuple[Address, ...]:
        addresses = map(parse_address, self.strings("controller.quorum.bootstrap.servers"))
        return tuple(address for address in addresses if address is not None)

    @property
    def log_retention_ms(self) -> Integer:
        """The default retention time, or -1 for no limit."""
        retention_ms = self._ms("log.retention.ms", "log.retention.minutes", "log.retention.hours")
        return max(retention_ms, -1)

    @property
    def log_roll_ms(self) -> Integer:
        return self._ms("log.roll.ms", "log.roll.hours")

    @property
    def log_roll_jitter_ms(self) -> Integer:
        return self._ms("log.roll.jitter.ms", "log.roll.jitter.hours")

    @property
    def log_flush_interval_ms(self) -> Integer:
        return self._ms("log.flush.interval.ms", "log.flush.scheduler.interval.ms")

    def _ms(self, *names: str) -> Integer:
        value = first_with_unit(names, self.get)
        assert isinstance(value, int)
        return value


def _third_party_warning(name: str) -> str | None:
    from klamm.server.config.third_party import warning_for

    return warning_for(name)


class _ConfigLoader:
    """Collects settings layer by layer. A setting added later replaces an earlier one."""

    def __init__(self) -> None:
        self.settings: dict[str, Setting] = {}
        self.warnings: list[str] = []
        self.has_added_listener = False
        self._given_paths: dict[str, str] = {}

    def add(self, name: str, text: str, origin: Origin) -> None:
        key = prefixed_key(name)
        if name in _DIRECTORY_LISTS and text.strip() not in ("", "*"):
            self._given_paths[name] = text
            # Responses must report absolute paths. An empty entry is left empty and rejected below, because it would
            # otherwise become the current directory.
            text = Paths.of(*(path and absolute(path) for path in split_list(text)))
        elif name == "metadata.log.dir" and text.strip():
            text = absolute(text.strip())
        if key is None or key.name not in definitions(BROKER):
            self._add_unknown(name, text, origin)
        else:
            self.settings[name] = Setting(name, text, _parse(key, name, text, origin), origin)

    def add_image_variables(self, environ: Mapping[str, str]) -> ImageSettings | None:
        """Add the key stores and login modules that the variables of Kafka's container images describe.

        Return what the variables define, or None if there are none.
        """
        if not environment.has_image_variables(environ):
            return None
        from klamm.server.config.sources.bitnami import image_settings

        image = image_settings(environ, self._texts())
        for variable, name, text in image.added:
            if name not in self.settings or self.settings[name].origin.layer != OVERRIDE:
                self.add(name, text, Origin(ENVIRONMENT, variable))
        self.warnings += dict.fromkeys(image.warnings)
        return image

    def add_file(self, properties: Iterable[Property], file_name: str) -> None:
        secret = ""
        for name, text, line in properties:
            key = prefixed_key(name)
            if secret and key is None and _third_party_warning(name) is None and not re.fullmatch(_NAME, name):
                # This line probably continues a secret, and the error for an unknown name would reveal part of it.
                expected = f"a backslash at the end of each line but the last: {file_name} line {line} is not a setting"
                raise ConfigError(secret, None, expected)
            self.add(name, text, Origin(PROPERTIES, f"{file_name} line {line}"))
            secret = name if key is not None and key.is_sensitive else ""

    def complete(self, host: str | None, port: int | None, *, is_in_container: bool) -> None:
        """Complete the settings with single-node defaults, and apply `host` and `port` to the first client listener.

        The single-node defaults are not added if the settings describe a larger cluster.
        """
        advertised = self.settings.get(ADVERTISED)
        is_only_advertised = False
        if advertised is not None and advertised.origin.layer == ENVIRONMENT and LISTENERS not in self.settings:
            is_only_advertised = True
            keeps_loopback = host is None and not is_in_container
            self.add(LISTENERS, listeners_for(advertised.text, keeps_loopback=keeps_loopback), advertised.origin)
        texts = self._texts()
        for name, text in profiles.single_node(texts).items():
            origin = self.settings[name].origin if name in texts else Origin(PROFILE, "single node")
            self.add(name, text, origin)
            self.has_added_listener |= name == LISTENERS
        if host is not None or port is not None:
            texts = self._texts()
            texts.setdefault(LISTENERS, f"PLAINTEXT://{profiles.DEFAULT_HOST}:{profiles.DEFAULT_PORT}")
            changed = with_address(texts, host, port)
            if is_only_advertised and host in ANY_HOST and port:
                changed.pop(ADVERTISED, None)  # keep it: the user maps the advertised port to the bound one
            for name, text in changed.items():
                self.add(name, text, Origin(OVERRIDE, "--host and --port"))
        self._advertise_as_before_kafka_3()

    def _advertise_as_before_kafka_3(self) -> None:
        """Apply the variables for advertised.host.name and advertised.port, which wurstmeister's image still has."""
        found = (self.settings.get(name) for name in OLD_ADVERTISED)
        host, port = (each if each is not None and each.origin.layer == ENVIRONMENT else None for each in found)
        if (given := host or port) is None or ADVERTISED in self.settings:
            return
        texts = [each and each.text.strip() for each in (host, port)]
        if advertised := advertised_at(self._texts(), *texts):
            self.add(ADVERTISED, advertised, given.origin)
            applied = tuple(f"{each.name} (" for each in (host, port) if each is not None)
            self.warnings = [each for each in self.warnings if not each.startswith(applied)]

    def keep_split_directories(self, exists: Callable[[str], bool]) -> None:
        """Keep using log directories that are stored at the comma-separated parts of a single path.

        For example, the data for the path `/data/a,b` may be in `/data/a` and `b`. If all parts of the split path are
        formatted directories and the intended path is not, the parts replace the setting and a warning is added.
        """
        name = "log.dirs" if "log.dirs" in self.settings else "log.dir"
        if name not in self._given_paths:
            return
        setting = self.settings[name]
        joined = ",".join(absolute(part.strip()) for part in self._given_paths[name].split(",") if part.strip())
        intended, parts = split_list(setting.text), tuple(map(absolute, split_list(joined)))
        if parts == intended or any(exists(f"{path}/meta.properties") for path in intended if path not in parts):
            return
        formatted = [path for path in parts if exists(f"{path}/meta.properties")]
        if len(formatted) == len(parts):
            self.add(name, Paths.of(*parts), setting.origin)
            self.warnings.append(
                f"the data is in {' and '.join(parts)}, because an earlier version split the path {setting.text} at a "
                "comma or space. klamm keeps using these directories. To join them, stop klamm, move the first one to "
                "that path, and move the partition directories of the others into it"
            )
        elif others := [path for path in formatted if path not in intended]:
            self.warnings.append(
                f"{others[0]} is not used. It may have data of an earlier version, which split the path {setting.text} "
                "at a comma"
            )

    def _texts(self) -> dict[str, str]:
        return {name: setting.text for name, setting in self.settings.items()}

    def _add_unknown(self, name: str, text: str, origin: Origin) -> None:
        warning = _third_party_warning(name)
        if warning is None:
            error = unknown(BROKER, name, origin.place)
            if origin.layer != ENVIRONMENT:
                raise error
            self.warnings.append(f"ignored: {error}")
            return
        if warning:
            self.warnings.append(f"{name} ({origin.place}) {warning}")
        self.settings[name] = Setting(name, text, None, origin)


def _parse(key: ConfigKey, name: str, text: str, origin: Origin) -> Value:
    try:
        return parse(key, text)
    except ConfigError as error:
        raise ConfigError(name, error.value, error.expected, origin.place) from None


def _with_synonyms(settings: Mapping[str, Setting]) -> dict[str, Setting]:
    """Copy node.id to broker.id or vice versa if only one is set. Raises ConfigError for a negative broker.id."""
    result = dict(settings)
    for name, other in (("node.id", "broker.id"), ("broker.id", "node.id")):
        if name not in settings and other in settings:
            known = settings[other]
            value = _parse(definitions(BROKER)[name], other, known.text, known.origin)
            result[name] = known._replace(name=name, value=value)
    return result


def parse_overrides(arguments: Iterable[str]) -> dict[str, str]:
    """Parse `key=value` command-line arguments. The last value of a repeated key wins. Raises ConfigError."""
    overrides = {}
    for argument in arguments:
        name, equals, text = argument.partition("=")
        if not equals or not re.fullmatch(r"[^\s:]+", name.strip()):
            # Hide whatever follows a space, colon or equals sign: it is the value, which may be secret.
            raise ConfigError("--override", re.sub(r"(?s)([\s:=]).+", r"\1...", argument.strip()), "key=value")
        overrides[name.strip()] = text
    return overrides
