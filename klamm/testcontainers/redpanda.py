"""Translates the command line and the configuration files of a Redpanda container into Kafka's settings."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Mapping
from functools import partial
from typing import Any, Final

from ruamel.yaml import YAML
from ruamel.yaml.error import YAMLError

from klamm.launch.spec import ClusterSpec, setting_texts
from klamm.metadata.scram_keys import MECHANISMS
from klamm.server.config.authorizer_settings import STANDARD_AUTHORIZER
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.listener_settings import jaas_config
from klamm.server.http_services import http_listener
from klamm.system import real_time
from klamm.system.text_files import decode_text
from klamm.testcontainers import rpk
from klamm.testcontainers.companions import add_listeners, start_registry
from klamm.testcontainers.errors import Refused
from klamm.testcontainers.image_releases import TIMESTAMPS_BEFORE_KAFKA_4
from klamm.testcontainers.redpanda_admin import AdminApi, stored_properties
from klamm.testcontainers.shell.interpreter import Shell, Streams
from klamm.testcontainers.shell.utilities import forever
from klamm.testcontainers.tools import run_tool

_NODE_FILE: Final = "/etc/redpanda/redpanda.yaml"
_CLUSTER_FILE: Final = "/etc/redpanda/.bootstrap.yaml"
_ADDRESS_FLAGS: Final = {
    "kafka-addr": "redpanda.kafka_api",
    "advertise-kafka-addr": "redpanda.advertised_kafka_api",
    "schema-registry-addr": "schema_registry.schema_registry_api",
    "pandaproxy-addr": "pandaproxy.pandaproxy_api",
}
_FLAG: Final = re.compile(r"(?:^|\s)--([\w-]+)(?:[=\s]+(?!-)(\S+))?")
_IRRELEVANT: Final = re.compile(
    r"smp|memory|reserve-memory|overprovisioned|check|unsafe-bypass-fsync|lock-memory|default-log-level|"
    r"(advertise-)?rpc-addr|advertise-pandaproxy-addr|(rpk|schema_registry_client|pandaproxy_client)\..*|"
    r"pandaproxy\.advertised_pandaproxy_api|redpanda\.(data_directory|developer_mode|seed_servers|\w*rpc_\w+(\..*)?)"
)
"""The flags and properties about Redpanda's resources and internal connections, which tests cannot observe."""
_SENSITIVE: Final = re.compile("auth|sasl|tls|oidc|kerberos|seeds|^config(-file)?$")
"""The flags and properties that klamm must not ignore, because they protect the broker or form a cluster."""
_SETTINGS: Final = {
    "auto_create_topics_enabled": "auto.create.topics.enable",
    "default_topic_partitions": "num.partitions",
    "group_initial_rebalance_delay": "group.initial.rebalance.delay.ms",
    "group_min_session_timeout_ms": "group.min.session.timeout.ms",
    "group_topic_partitions": "offsets.topic.num.partitions",
    "kafka_batch_max_bytes": "message.max.bytes",
    "log_retention_ms": "log.retention.ms",
    "node_id": "node.id",
}
"""Kafka's setting for each of Redpanda's properties that has one."""
_BOOLEANS: Final = dict.fromkeys(("true", "yes", "on"), True) | dict.fromkeys(("false", "no", "off"), False)
"""Redpanda reads YAML 1.1, and also accepts these words in quotes."""
_STARTED_LINES: Final = "Started Kafka API server\nSuccessfully started Redpanda!\nInitialized cluster_id to {}\n"
"""The lines that tests wait for. Redpanda writes its log to the standard error."""
_IS_USED: Final = "is used by klamm"
_FILE_TIMEOUT_S: Final = 30
_FILE_POLL_S: Final = 0.1


class _Properties:
    """Redpanda's properties, with names such as `redpanda.kafka_api`. Taking one removes it from `unread`."""

    def __init__(self, shell: Shell, arguments: list[str], cluster_properties: Mapping[str, Any]) -> None:
        """Read the files and flags. `cluster_properties` come from `rpk cluster config set`, and override both."""
        self._shell = shell
        self.unread: dict[str, Any] = {}
        for path in (_CLUSTER_FILE, _NODE_FILE):
            if shell.container.files.real(path).exists():
                for name, value in _yaml(path, shell.read(path)).items():
                    self._add(str(name), value, may_be_section=path == _NODE_FILE)
        # The image's own file has `developer_mode: true`, with which rpk assumes `--mode dev-container`.
        if self.unread.get("redpanda.developer_mode", not shell.container.files.real(_NODE_FILE).exists()):
            arguments = ["--mode=dev-container", *arguments]
        self._add_flags(arguments)
        self.unread |= {f"redpanda.{name}": value for name, value in cluster_properties.items()}

    def _add(self, name: str, value: Any, *, may_be_section: bool) -> None:
        """Add a property, or all properties of a section. A name without a section belongs to `redpanda`."""
        if may_be_section and isinstance(value, dict):
            self.unread |= {f"{name}.{key}": each for key, each in value.items()}
        else:
            self.unread[name if "." in name else f"redpanda.{name}"] = value

    def _add_flags(self, words: list[str]) -> None:
        """Add the flags, which may be written as `--smp=1`, as `--smp 1` in one word, or as two words."""
        if leftover := _FLAG.sub("", " ".join(words)).split():
            raise Refused(f"klamm does not support `{leftover[0][:30]}` in Redpanda's command")
        listeners: dict[str, list[dict[str, Any]]] = {}
        for name, value in _FLAG.findall(" ".join(words)):
            if name in _ADDRESS_FLAGS:
                listeners.setdefault(name, []).extend(_listener(name, each) for each in value.split(","))
                self.unread[_ADDRESS_FLAGS[name]] = listeners[name]
            elif name == "set":
                for key, parsed in _yaml("--set", value.replace("=", ": ", 1).encode()).items():
                    self._add(str(key), parsed, may_be_section="." not in str(key))
            elif (name, value) == ("mode", "dev-container"):
                self.unread.setdefault("redpanda.auto_create_topics_enabled", True)
            else:
                self.unread["redpanda.node_id" if name == "node-id" else name] = value

    def take(self, name: str, default: Any = None) -> Any:
        value = self.unread.pop(name, None)
        return default if value is None else value

    def is_on(self, name: str, default: bool) -> bool:
        """Take a Boolean property. Raises Refused."""
        text = str(self.take(name, default)).lower()
        if text not in _BOOLEANS:
            raise Refused(f"Redpanda's {name.removeprefix('redpanda.')} must be true or false")
        return _BOOLEANS[text]

    def listeners(self, name: str, default_port: int | None = None) -> list[dict[str, Any]]:
        return _as_list(self.take(name, default_port and {"address": "127.0.0.1", "port": default_port}))

    def tls(self, name: str, listener: Mapping[str, Any]) -> dict[str, str]:
        """Return Kafka's settings for a listener's TLS, which are empty if it has none."""
        for entry in _as_list(self.unread.get(name)):
            if entry.get("enabled") and entry.get("name", listener.get("name")) == listener.get("name"):
                entry[_IS_USED] = True
                files = {"keystore.key": "key_file", "keystore.certificate.chain": "cert_file"}
                settings = {"ssl.keystore.type": "PEM"}
                if entry.get("require_client_auth"):
                    files["truststore.certificates"] = "truststore_file"
                    settings |= {"ssl.client.auth": "required", "ssl.truststore.type": "PEM"}
                texts = {
                    key: decode_text(self._shell.read(entry[file]), errors="replace") for key, file in files.items()
                }
                return settings | {f"ssl.{key}": text for key, text in texts.items()}
        return {}

    def finish_tls(self, name: str) -> None:
        """Refuse TLS settings that belong to no listener, because a listener that was meant would be unprotected."""
        for entry in _as_list(self.take(name)):
            if entry.get("enabled") and _IS_USED not in entry:
                raise Refused(f"Redpanda's {name} has an entry for {entry.get('name')}, which is not a listener")


def _as_list(value: Any) -> list[dict[str, Any]]:
    return [value] if isinstance(value, dict) else list(value or ())


def _is_sensitive(name: str, value: Any) -> bool:
    """Return whether a property's name, or a key nested in its value, matches `_SENSITIVE`.

    Properties that are set to `false` do not count.
    """
    if isinstance(value, dict) and any(_is_sensitive(str(key), each) for key, each in value.items()):
        return True
    if isinstance(value, list) and any(_is_sensitive(name, each) for each in value):
        return True
    return value is not False and _SENSITIVE.search(name) is not None


def _yaml(source: str, content: bytes) -> dict[str, Any]:
    try:
        found = YAML(typ="safe", pure=True).load(content) or {}
    except YAMLError:
        found = None
    if not isinstance(found, dict):
        raise Refused(f"{source} must have a mapping in YAML")
    return found


def _listener(flag: str, text: str) -> dict[str, Any]:
    if (match := re.fullmatch(r"(?:(\w+)://)?([^:/]*):([0-9]+)", text.strip())) is None:
        raise Refused(f"--{flag} needs addresses of the form NAME://HOST:PORT")
    return {"name": match[1], "address": match[2], "port": int(match[3])}


def _kafka_settings(properties: _Properties) -> dict[str, str]:
    """Return the settings for Redpanda's listeners, its authorization and the properties in `_SETTINGS`."""
    has_sasl = properties.is_on("redpanda.enable_sasl", False)
    settings: dict[str, Any] = {"auto.create.topics.enable": False, "node.id": 0, **TIMESTAMPS_BEFORE_KAFKA_4}
    for name, setting in _SETTINGS.items():
        if (value := properties.take(f"redpanda.{name}")) is not None:
            settings[setting] = value
    for name in ("redpanda.enable_idempotence", "redpanda.enable_transactions"):  # Kafka always has both
        if properties.unread.get(name) is True:
            properties.take(name)
    superusers = properties.take("redpanda.superusers", ())
    if properties.is_on("redpanda.kafka_enable_authorization", has_sasl):
        settings["authorizer.class.name"] = STANDARD_AUTHORIZER
        names = [superusers] if isinstance(superusers, str) else superusers
        settings["super.users"] = ";".join(f"User:{name}" for name in names)
    advertised = {each.get("name"): each for each in properties.listeners("redpanda.advertised_kafka_api")}
    lists: dict[str, list[str]] = {"listeners": [], "advertised.listeners": [], "listener.security.protocol.map": []}
    for index, listener in enumerate(properties.listeners("redpanda.kafka_api", 9092)):
        name, public = f"LISTENER{index}", advertised.get(listener.get("name"), listener)
        method = listener.get("authentication_method") or ("sasl" if has_sasl else "none")
        if method not in ("none", "sasl"):
            raise Refused(f"klamm does not support Redpanda's authentication_method {method}")
        own = properties.tls("redpanda.kafka_api_tls", listener)
        protocol = ("SASL_" if method == "sasl" else "") + ("SSL" if own else "PLAINTEXT")
        if method == "sasl":
            own["sasl.enabled.mechanisms"] = ",".join(MECHANISMS)
            own |= {f"{each.lower()}.sasl.jaas.config": jaas_config(each, {}) for each in MECHANISMS}
            settings["sasl.enabled.mechanisms"] = ",".join(MECHANISMS)
        settings |= {f"listener.name.{name.lower()}.{key}": value for key, value in own.items()}
        host = str(public["address"]).replace("0.0.0.0", "127.0.0.1")
        entries = f"{name}://:{listener['port']}", f"{name}://{host}:{public['port']}", f"{name}:{protocol}"
        for values, entry in zip(lists.values(), entries, strict=True):
            values.append(entry)
    properties.finish_tls("redpanda.kafka_api_tls")
    return setting_texts(settings | {name: ",".join(values) for name, values in lists.items()})


def _settings_with(
    shell: Shell, flags: list[str], cluster_properties: Mapping[str, Any]
) -> tuple[dict[str, str], list[str]]:
    """Return Kafka's settings with these cluster properties, and the names of those without effect. Raises Refused."""
    properties = _Properties(shell, flags, cluster_properties)
    settings = _kafka_settings(properties)
    ignored = [name for name in cluster_properties if f"redpanda.{name}" in properties.unread]
    for name, value in cluster_properties.items():
        is_of_node = name == "node_id" or "kafka_api" in name
        if is_of_node or (name in ignored and _is_sensitive(name, value)):
            raise Refused(f"klamm does not support Redpanda's {name[:80]} as a cluster property")
    return settings, ignored


def _http_ports(properties: _Properties, name: str, default: int) -> tuple[list[int], dict[str, str]]:
    """Return the ports and the TLS settings of one of Redpanda's HTTP services."""
    listeners = properties.listeners(name, default)
    tls_name = f"{name.removesuffix('_api')}_api_tls"
    for listener in listeners:
        if (method := listener.get("authentication_method") or "none") != "none":
            raise Refused(f"klamm does not support the authentication_method {method} in Redpanda's {name}")
    tls, *others = (properties.tls(tls_name, listener) for listener in listeners)
    if any(other != tls for other in others):
        raise Refused(f"klamm needs the same TLS settings for all listeners in Redpanda's {name}")
    properties.finish_tls(tls_name)
    return [int(listener["port"]) for listener in listeners], tls


def _check_proxy(settings: Mapping[str, str], tls: Mapping[str, str]) -> None:
    """Refuse TLS for the HTTP proxy unless the Kafka listener whose protection the REST API inherits has the same."""
    if tls:
        name = http_listener(BrokerConfig.load(overrides=settings)).name.lower()
        if any(settings.get(f"listener.name.{name}.{key}") != value for key, value in tls.items()):
            raise Refused("klamm supports pandaproxy_api_tls only with the same TLS settings as in kafka_api_tls")


def _awaits_node_file(shell: Shell) -> bool:
    cluster_file, node_file = map(shell.container.files.real, (_CLUSTER_FILE, _NODE_FILE))
    return (
        not node_file.exists() and cluster_file.is_file() and b"Injected by testcontainers" in cluster_file.read_bytes()
    )


async def run_rpk(shell: Shell, words: list[str], streams: Streams) -> int:
    arguments = words if words[0] == "redpanda" else words[1:]
    if words[0] == "entrypoint":  # it splits its arguments again, so Compose files write `-X user=a` as one word
        arguments = " ".join(arguments).split()
        if arguments[:1] == ["rpk"]:
            del arguments[0]
    for start in (["redpanda", "start"], ["start"]):
        if arguments[: len(start)] == start:
            return await _start(shell, arguments[len(start) :], streams)
    call = rpk.parse(arguments, shell.environ, _own_broker(shell))
    return await run_tool(shell, ["rpk"], streams, {rpk.CALL_VARIABLE: json.dumps(call)})


def _own_broker(shell: Shell) -> str:
    """Return the address of the container's first Kafka listener, which is rpk's default."""
    for node in shell.container.nodes:
        if first := re.match("LISTENER0://:([0-9]+)", str(node.spec.settings.get("listeners"))):
            return f"localhost:{first[1]}"
    return "localhost:9092"


def _check_variables(shell: Shell) -> None:
    for name in sorted(shell.environ.keys() - rpk.VARIABLES.keys()):
        if name.startswith(("REDPANDA_", "RPK_")):
            if "_ADDR" in name or _SENSITIVE.search(name.lower()):
                raise Refused(f"klamm does not support Redpanda's variable {name}")
            shell.container.warn(f"{name} has no effect")


async def _start(shell: Shell, flags: list[str], streams: Streams) -> int:
    """Run `rpk redpanda start`."""
    container = shell.container
    # Node's module copies the file just after its start script. That works because Redpanda starts slowly.
    deadline_s = real_time.monotonic() + _FILE_TIMEOUT_S
    while _awaits_node_file(shell):
        if real_time.monotonic() > deadline_s:
            raise Refused(f"Testcontainers has copied {_CLUSTER_FILE} into the container, but not {_NODE_FILE}")
        await container.sleep(_FILE_POLL_S)
    _check_variables(shell)
    user = re.fullmatch("(?:([^:]+):([^:]*)(?::(SCRAM-SHA-(?:256|512)))?)?", shell.environ.get("RP_BOOTSTRAP_USER", ""))
    if user is None:
        raise Refused("RP_BOOTSTRAP_USER must have the form NAME:PASSWORD or NAME:PASSWORD:MECHANISM")
    data = container.files.writable_tree("/var/lib/redpanda/data")
    try:
        properties = _Properties(shell, flags, stored_properties(data))
        settings = _kafka_settings(properties)
        registry_ports, registry_tls = _http_ports(properties, "schema_registry.schema_registry_api", 8081)
        rest_ports, rest_tls = _http_ports(properties, "pandaproxy.pandaproxy_api", 8082)
        _check_proxy(settings, rest_tls)
        admin_ports, admin_tls = _http_ports(properties, "redpanda.admin", 9644)
    except OSError as error:
        raise Refused(f"a file that Redpanda's configuration names cannot be read: {error.strerror}") from None
    except KeyError as error:
        raise Refused(f"Redpanda's configuration has a listener or a TLS entry without {error.args[0]}") from None
    except (AttributeError, TypeError, ValueError) as error:
        raise Refused(f"klamm cannot read Redpanda's configuration: {error!r}") from None
    for name in sorted(name for name in properties.unread if not _IRRELEVANT.fullmatch(name)):
        if name == "seeds":
            raise Refused("klamm does not support Redpanda's seeds: start only the first node, or use a KRaft cluster")
        if _is_sensitive(name, properties.unread[name]):
            raise Refused(f"klamm does not support Redpanda's {name.removeprefix('redpanda.')}")
        container.warn(f"Redpanda's {name.removeprefix('redpanda.')} has no effect")
    spec = ClusterSpec(data_dir=str(data / "kafka"), settings=settings, rest=rest_ports[0])
    node = container.broker(spec, {})
    await asyncio.gather(
        container.start_node(node), start_registry(container, registry_ports[0], data / "schemas", registry_tls)
    )
    admin = AdminApi(container, node, spec, data, partial(_settings_with, shell, flags))
    if user[1]:
        await admin.create_user(user[1], user[2], user[3] or "SCRAM-SHA-256")
    await admin.serve(admin_ports[0], admin_tls)
    for ports in (registry_ports, rest_ports, admin_ports):
        await add_listeners(container, ports)
    (status,) = node.cluster.nodes().values()
    streams.err(_STARTED_LINES.format(status.serving.cluster_id).encode())
    container.set_ready()
    return await forever()
