"""`ClusterSpec`: the description of a node or a cluster, as plain data. Every cluster option is one of its fields."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from klamm.server.config.sources.profiles import DEFAULT_HOST, PROFILES, TEST
from klamm.server.config.values import ConfigError
from klamm.system.addresses import PORT_MAX, Address, parse_address
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.findings import Allowed

DEFAULT_DATA_DIR: Final = "klamm-data"
DEFAULT_SECURE_DIR: Final = "klamm-secure"
SHARED: Final = "http"
"""The name of the shared port, which serves all services that have no port of their own."""
SERVICE_PORTS: Final = {"registry": 8081, "rest": 8082, "metrics": 9404, "console": 9021, SHARED: 8080}
"""The HTTP services with their default ports."""
CONTROL_PORT: Final = 9080


class UnknownOptionError(ValueError):
    """The JSON of a spec has the key `name`, which is not a cluster option."""

    def __init__(self, name: str) -> None:
        super().__init__(f"unknown key {name!r}; the keys are {', '.join(ClusterSpec._fields)}")
        self.name = name


class ClusterSpec(NamedTuple):
    """What the user wants to start. The fields are the options of `klamm start`, and the keys of its `--spec` JSON."""

    brokers: int | None = None
    """The number of brokers.

    None starts a single node whose roles come from its settings. Such a node may join a cluster that runs elsewhere.
    """
    controllers: int = 0
    """The number of separate controllers. With 0, the brokers are also the controllers."""
    restart: bool = False
    """Whether `klamm start` restarts a node that dies."""
    profile: str = TEST
    config_file: str | None = None
    settings: Mapping[str, str] = {}
    """Kafka settings. They override the profile, the properties file and the environment."""
    data_dir: str | None = None
    memory: bool = False
    host: str | None = None
    port: int | None = None
    """The port of the first broker; 0 for free ports."""
    secure: str | None = None
    secure_dir: str = DEFAULT_SECURE_DIR
    registry: int | bool = False
    """The Schema Registry's port: False for off, True for the default port, 0 for a free port, or a port number.

    The fields of the other HTTP services work the same way.
    """
    rest: int | bool = False
    metrics: int | bool = False
    console: int | bool = False
    http: int | bool = False
    console_remote: bool = False
    http_origins: Sequence[str] = ()
    """The origins whose web pages may use the HTTP services, such as "http://localhost:3000"."""
    http_hosts: Sequence[str] = ()
    """Additional host names under which browsers reach the HTTP services, such as that of a reverse proxy."""
    release_version: str | None = None
    features: Mapping[str, int] = {}
    """The feature levels of a new cluster, in addition to those that `release_version` selects."""
    api_versions: str | None = None
    """A limit on the API versions that brokers offer: a Kafka release, or comma-separated maximum versions such as
    "Fetch=11".
    """
    faults: Sequence[str | Mapping[str, Any]] = ()
    """Fault rules, in the syntax of `klamm proxy --fault`, or as mappings of their keys."""
    control: int | str | bool = False
    """The control port: False for off, True for the default port, 0 for a free port, a port number, or "host:port"."""
    topics: Sequence[str | Mapping[str, Any]] = ()
    """The topics to create at startup, such as "orders:6", or as mappings like the topics of a seed."""
    seed: str | Mapping[str, Any] | None = None
    """The topics, groups, schemas and records to create at startup: the path of a file, or its content."""
    first_node_id: int = 1
    """The id of the first broker. The other brokers follow it."""
    listeners: Sequence[str] = ()
    """Each broker's value for the setting `listeners`. The first listener is the one for `bootstrap_servers`."""
    skip_unsupported: bool = False
    """Whether unknown names in `settings` are ignored with a warning, and unavailable classes if that is allowed."""
    groups: Sequence[str | Mapping[str, Any]] = ()
    """The groups to create at startup, such as "workers:share", or as mappings with a name, type and config."""
    allow: Sequence[str] = ()
    """The kinds of findings that do not stop the startup, such as "public-passwords"."""

    @classmethod
    def from_json(cls, text: str | bytes) -> ClusterSpec:
        """Parse a JSON object with any of the fields; null selects the default. Raises ValueError."""
        from klamm.system.nesting import parse_json

        values = parse_json(text, _exact_number)
        if not isinstance(values, dict):
            raise ValueError('expected a JSON object, such as {"brokers": 3}')
        for name in values.keys() - cls._fields:
            raise UnknownOptionError(name)
        spec = cls(**{name: value for name, value in values.items() if value is not None})
        _check_types(spec)
        return spec._replace(settings=setting_texts(spec.settings))

    @property
    def declares_content(self) -> bool:
        """Whether the cluster starts with topics, groups or a seed."""
        return bool(self.topics or self.groups) or self.seed is not None

    @property
    def services(self) -> dict[str, int | bool]:
        """The enabled HTTP services, with their ports."""
        return {name: port for name in SERVICE_PORTS if (port := getattr(self, name)) is not False}

    @property
    def control_address(self) -> Address | None:
        """The address of the control port, or None if it is off. Raises ConfigError."""
        if self.control is False:
            return None
        text = str(CONTROL_PORT if self.control is True else self.control)
        address = parse_address(text if ":" in text else f"{DEFAULT_HOST}:{text}")
        if address is None or not address.host or not 0 <= address.port <= PORT_MAX:
            raise ConfigError("--control", text, f"a port from 0 to {PORT_MAX}, or HOST:PORT such as 0.0.0.0:9080")
        return address

    @property
    def allowed(self) -> Allowed:
        """The kinds in `allow`. Raises ValueError."""
        from klamm.findings import AT_STARTUP, Allowed, parse_kinds

        return Allowed(parse_kinds(self.allow, AT_STARTUP), '--allow {0}, or allow=["{0}"]')

    def for_tests(self) -> ClusterSpec:
        """Return the spec as test clusters interpret it.

        A port field that is True, which normally means the default port, becomes 0, a free port. A cluster of one
        broker without separate controllers becomes a single node.
        """
        ports: dict[str, Any] = {name: 0 for name in (*SERVICE_PORTS, "control") if getattr(self, name) is True}
        brokers = 1 if self.brokers is None else self.brokers
        return self._replace(brokers=None if brokers == 1 and not self.controllers else brokers, **ports)

    def check(self, spell: Callable[[str], str] = str) -> None:
        """Raise ValueError if an option is invalid or contradicts another.

        Kafka settings are checked during planning. `spell` returns how messages name a flag. A ConfigError always has
        the flag itself as its `name`.
        """
        _check_types(self)
        if self.brokers is not None:
            from klamm.server.config.sources.local_cluster import node_ids

            node_ids(self.brokers, self.controllers, self.first_node_id)
        elif self.controllers or self.restart:
            raise ValueError(
                f"{spell('--controllers' if self.controllers else '--restart')} requires {spell('--brokers')}"
            )
        self._check_layout(spell)
        if self.profile not in PROFILES:
            raise ConfigError("--profile", self.profile, f"one of {', '.join(PROFILES)}")
        if self.memory and self.data_dir:
            raise ValueError(f"{spell('--memory')} cannot be combined with {spell('--data-dir')}: remove one of them")
        if self.port is not None and not 0 <= self.port <= PORT_MAX:
            raise ConfigError("--port", self.port, f"a number from 0 to {PORT_MAX}")
        for name, port in self.services.items():
            check_ports(name, port, self.brokers or 1)
        if self.console_remote and self.console is False and self.http is False:
            raise ValueError(f"{spell('--console-remote')} requires {spell('--console')} or {spell('--http')}")
        if self.http_origins or self.http_hosts:
            from klamm.http.cors import OriginPolicy

            origin_option, host_option = spell("--http-origin"), spell("--http-host")
            OriginPolicy(self.http_origins, self.http_hosts, origin_option=origin_option, host_option=host_option)
            if not self.services and (self.http_origins or self.control is False):
                option = origin_option if self.http_origins else host_option
                raise ValueError(f"{option} requires {spell('--http')} or another HTTP service")
        if self.secure is not None:
            from klamm.presets.preset import parse_kinds

            parse_kinds(self.secure)
        self.feature_levels(spell)
        _ = self.control_address, self.allow and self.allowed
        if self.topics:
            from klamm.control.seed import parse_topic

            for text in self.topics:
                if isinstance(text, str):
                    parse_topic(text, spell("--topic"))
        if self.groups:
            from klamm.control.seed import parse_group

            for text in self.groups:
                if isinstance(text, str):
                    parse_group(text)
        if self.faults:
            from klamm.faults.rules import broker_rules

            broker_rules(self.faults)

    def _check_layout(self, spell: Callable[[str], str]) -> None:
        if self.first_node_id < 0:
            raise ConfigError("first_node_id", self.first_node_id, "0 or more")
        if self.secure is not None and (self.listeners or self.first_node_id != 1):
            other = "listeners" if self.listeners else "first_node_id"
            raise ValueError(f"{spell('--secure')} cannot be combined with {other}")
        if not self.listeners:
            return
        if len(self.listeners) != (self.brokers or 1):
            raise ValueError(
                f"listeners needs one item for each broker: {self.brokers or 1}, not {len(self.listeners)}"
            )
        if self.host or self.port or "listeners" in self.settings:
            other = "the setting of that name"
            if self.host:
                other = spell("--host")
            elif self.port:
                other = spell("--port")
            raise ValueError(f"listeners cannot be combined with {other}: remove one of them")

    def check_as_arguments(self) -> None:
        """Like `check`, but error messages name the fields (`data_dir`) instead of the flags (`--data-dir`)."""
        try:
            self.check(_argument_name)
        except ConfigError as error:
            raise ValueError(str(ConfigError(_argument_name(error.name), error.value, error.expected))) from None
        except ValueError as error:  # callers get a plain ValueError, not an internal subclass
            raise ValueError(str(error)) from None

    def feature_levels(self, spell: Callable[[str], str] = str) -> dict[str, int]:
        """Return the feature levels that the user has chosen, by feature name. Raises ValueError."""
        if self.release_version is None and not self.features:
            return {}
        from klamm.metadata.features import METADATA_VERSION, METADATA_VERSION_WRITABLE_MIN, metadata_version_of
        from klamm.metadata.storage_format import StorageError, bootstrap_records

        levels = dict(self.features)
        if self.release_version is not None:
            if METADATA_VERSION in levels:
                way_out = f"remove it, or remove {spell('--feature')} {METADATA_VERSION}"
                raise ValueError(f"{spell('--release-version')} sets {METADATA_VERSION}, too: {way_out}")
            levels[METADATA_VERSION] = metadata_version_of(self.release_version)
        try:
            bootstrap_records(levels)
        except StorageError as error:
            is_old = self.release_version is not None and levels[METADATA_VERSION] < METADATA_VERSION_WRITABLE_MIN
            way_out = f". The oldest release is 4.0: to test clients with an older one, use {spell('--api-versions')}"
            raise ValueError(f"{error}{way_out}" if is_old else str(error)) from None
        return levels


def _argument_name(flag: str) -> str:
    """Return the argument name for a flag, such as `data_dir` for `--data-dir`."""
    name = flag.removeprefix("--").replace("-", "_")
    return f"{name}s" if name in ("http_origin", "http_host") else name


def _exact_number(text: str) -> float:
    """Parse a JSON number so that it keeps its digits in a seed's records."""
    from klamm.schemas.exact_json import Number

    return Number(text)


def check_ports(option: str, first: int, count: int) -> None:
    """Raise ConfigError unless `first` and the `count - 1` ports after it are valid port numbers."""
    if not 0 <= first <= PORT_MAX - count + 1:
        more = f"with {count - 1} more above it, up to {PORT_MAX}" if count > 1 else f"from 0 to {PORT_MAX}"
        raise ConfigError(f"--{option}", first, f"a port {more}")


def topic_list(topics: Mapping[str, Any]) -> list[Any]:
    """Convert topics by name, each with a partition count or a mapping of keys, to items for `ClusterSpec.topics`."""
    return [{"name": name, **each} if isinstance(each, Mapping) else f"{name}:{each}" for name, each in topics.items()]


def group_list(groups: Mapping[str, Any]) -> list[Any]:
    """Convert groups by name, each with a type or a mapping of keys, to items for `ClusterSpec.groups`."""
    return [{"name": name, **(each if isinstance(each, Mapping) else {"type": each})} for name, each in groups.items()]


def setting_texts(settings: Mapping[str, object]) -> dict[str, str]:
    """Convert setting values to strings, because programs often pass numbers, booleans and lists."""
    return {name: _setting_text(value) for name, value in settings.items()}


def _setting_text(value: object) -> str:
    if isinstance(value, list | tuple):
        return ",".join(map(str, value))
    return str(value).lower() if isinstance(value, bool) else str(value)


_TYPES: Final[Mapping[str, tuple[str, tuple[type, ...]]]] = {
    **dict.fromkeys(("brokers", "controllers", "port", "first_node_id"), ("an integer", (int,))),
    **dict.fromkeys(("restart", "memory", "console_remote", "skip_unsupported"), ("true or false", (bool,))),
    **dict.fromkeys(SERVICE_PORTS, ("true, false or a port", (bool, int))),
    "settings": ("a mapping of names to strings, numbers or booleans", (str, int, float, bool)),
    "features": ("a mapping of names to integers", (int,)),
    **dict.fromkeys(("http_origins", "http_hosts", "listeners", "allow"), ("a list of strings", (str,))),
    **dict.fromkeys(("faults", "topics", "groups"), ("a list of strings or mappings", (str, Mapping))),
    "seed": ("a string with a path, or a mapping", (str, Mapping)),
    "control": ('true, false, a port or "host:port"', (bool, int, str)),
}
"""The type checks for the fields that are not strings.

Each field maps to a description for error messages, and to the allowed types of its value or of the value's items.
"""


def _check_types(spec: ClusterSpec) -> None:
    for name, value in spec._asdict().items():
        default, (expected, types) = spec._field_defaults[name], _TYPES.get(name, ("a string", (str,)))
        items: Iterable[object] = [value]
        # A collection of the wrong type is checked as the item None, which no collection may hold.
        if isinstance(default, Mapping):
            items = value.values() if isinstance(value, Mapping) else [None]
        elif default == ():
            items = value if isinstance(value, list | tuple) else [None]
        is_valid = all(bool in types if isinstance(item, bool) else isinstance(item, types) for item in items)
        if value is not default and not is_valid:
            raise ValueError(f"{name} must be {expected}")  # never show the value: settings can contain passwords
