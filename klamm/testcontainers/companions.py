"""The containers that tests start beside Kafka: ZooKeeper, a Schema Registry, and the cleaner of Testcontainers."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from typing import Final

from klamm.http.client import HttpClient
from klamm.http.message import Request
from klamm.launch.spec import ClusterSpec
from klamm.registry.scopes import DEFAULT_LEVEL, LEVELS
from klamm.runtime.clock import SystemClock
from klamm.runtime.network import TcpNetwork
from klamm.server.config.sources.profiles import DEFAULT_HOST
from klamm.system.text_files import decode_text
from klamm.testcontainers.container import Container
from klamm.testcontainers.errors import Refused
from klamm.testcontainers.nodes import Node
from klamm.testcontainers.shell.arguments import only
from klamm.testcontainers.shell.interpreter import Shell, Streams
from klamm.testcontainers.shell.utilities import forever
from klamm.testcontainers.stores import directory_id

_REGISTRY: Final = "SCHEMA_REGISTRY_"
_ONLY_HTTP: Final = f"{_REGISTRY}LISTENERS can have only one http listener or a list of them, and no https"
_LEVELS: Final = ("SCHEMA_COMPATIBILITY_LEVEL", "AVRO_COMPATIBILITY_LEVEL")
_HONOURED: Final = ("LISTENERS", "PORT", "HOST_NAME", "KAFKASTORE_BOOTSTRAP_SERVERS", "KAFKASTORE_TOPIC", *_LEVELS)
_HARMLESS: Final = re.compile(
    r"KAFKASTORE_.*|LOG4J_.*|.*_OPTS|JMX_.*|DEBUG|CUB_.*|ACCESS_CONTROL_.*|URL|CONFLUENT_SUPPORT_.*|"
    r"(SCHEMA_REGISTRY_)?(GROUP_ID|INTER_INSTANCE_PROTOCOL)|(LEADER|MASTER)_ELIGIBILITY"
)
"""The registry's variables that can be ignored with a warning. Others may be about security or validation."""
_KAFKA_TIMEOUT_S: Final = 40
"""How long a registry waits for its Kafka container. Confluent's image has the same limit."""
_OWNER_POLL_S: Final = 0.5
_POLL_S: Final = 0.02
_ZOOKEEPER_STATUS: Final = b"Zookeeper version: klamm\nMode: standalone\n"
_ZOOKEEPER_RESPONSES: Final = {b"ruok": b"imok", b"srvr": _ZOOKEEPER_STATUS, b"stat": _ZOOKEEPER_STATUS}


async def _listen(
    container: Container, port: int, serve: Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]
) -> None:
    """Call `serve` for each connection to a port, until the container stops."""

    async def serve_and_close(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError, ValueError), contextlib.closing(writer):
            await serve(reader, writer)
            await writer.drain()

    def connected(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        container.background(serve_and_close(reader, writer))

    _, sockets = container.ports.sockets(port)
    for listening in sockets:
        container.resources.callback((await asyncio.start_server(connected, sock=listening)).close)
    container.open_ports.add(port)


async def add_listeners(container: Container, ports: Sequence[int]) -> None:
    """Make the HTTP service on the first of `ports` available on the others too."""

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError):
            while data := await reader.read(65536):
                writer.write(data)
                await writer.drain()
        with contextlib.suppress(OSError):
            writer.write_eof()

    async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        from_service, to_service = await asyncio.open_connection(*container.ports.address("localhost", ports[0]))
        with contextlib.closing(to_service):
            await asyncio.gather(copy(reader, to_service), copy(from_service, writer))

    for port in set(ports) - {ports[0]}:
        await _listen(container, port, forward)


async def zookeeper(shell: Shell, words: list[str], streams: Streams) -> int:
    """Open ZooKeeper's port, and answer health checks. klamm's brokers do not use it."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        command = await reader.read(4)
        if command in _ZOOKEEPER_RESPONSES:
            writer.write(_ZOOKEEPER_RESPONSES[command])
        elif command:
            shell.container.warn("a client has connected to ZooKeeper, but klamm's only answers health checks")

    for name in sorted(name for name in shell.environ if re.match("ZOO.*(SECURE|SSL|TLS|SASL|AUTH)", name)):
        shell.container.warn(f"{name} has no effect")
    variables = (shell.environ.get(name) for name in ("ZOOKEEPER_CLIENT_PORT", "ZOO_PORT_NUMBER"))
    port = next(filter(None, variables), "2181")
    with contextlib.suppress(OSError, IndexError):
        port = re.findall(r"(?m)^clientPort=(\S+)", decode_text(shell.read(words[1]), errors="replace"))[-1]
    await _listen(shell.container, _port("ZooKeeper's client port", port), serve)
    # The lines of ZooKeeper's log that tests wait for.
    streams.out(f"binding to port 0.0.0.0/0.0.0.0:{port}\nCreating new log file: log.1\n".encode())
    streams.out(b"Started AdminServer\nPrepRequestProcessor (sid:0) started\n")
    if words[0] != "zookeeper-server-start":  # otherwise a broker follows
        shell.container.set_ready()
    return await forever()


async def zookeeper_status(shell: Shell, words: list[str], streams: Streams) -> int:
    if words[1:] != ["status"]:
        raise only(words, "zkServer.sh status")
    if not shell.container.open_ports:
        streams.out(b"Error contacting service. It is probably not running.\n")
        return 1
    streams.out(b"Mode: standalone\n")
    return 0


async def zookeeper_shell(shell: Shell, words: list[str], streams: Streams) -> int:
    """List the root of an empty ZooKeeper, if one responds at the address."""
    if words[2:] != ["ls", "/"]:
        raise only(words, "zookeeper-shell HOST:PORT ls /")
    host, _, port = words[1].partition(":")
    response = bytearray()
    await shell.run(["nc", host, port or "2181"], Streams(b"ruok", response.extend, streams.err))
    if response != b"imok":
        return 1
    streams.out(b"[zookeeper]\n")
    return 0


def _port(name: str, text: str) -> int:
    if not re.fullmatch("[0-9]{1,5}", text) or not 0 < int(text) < 65536:
        raise Refused(f"{name} must be a port, not {text!r}")
    return int(text)


async def start_registry(container: Container, port: int, store: Path, tls: Mapping[str, str] = {}) -> None:
    """Serve a Schema Registry whose schemas are in the folder `store`. `tls` has Kafka's settings for a key store.

    The registry has a node of its own. On the test's broker, it would require that broker's logins.
    """
    listener = f"{'SSL' if tls else 'PLAINTEXT'}://{DEFAULT_HOST}:0"
    spec = ClusterSpec(data_dir=str(store), registry=port, settings={"listeners": listener, **tls})
    await container.start_node(Node(spec, {}))


def registry_problem(environ: Mapping[str, str]) -> str:
    """Return why a registry's variables must be refused, or ""."""
    for variable in sorted(environ):
        name = variable.removeprefix(_REGISTRY)
        if name != variable and name not in _HONOURED and not _HARMLESS.fullmatch(name):
            return f"klamm's Schema Registry does not support {variable}"
    if "https://" in environ.get(f"{_REGISTRY}LISTENERS", ""):
        return _ONLY_HTTP
    return ""


async def schema_registry(shell: Shell, words: list[str], streams: Streams) -> int:
    """Run Confluent's Schema Registry."""
    container = shell.container
    given = {name.removeprefix(_REGISTRY): text for name, text in shell.environ.items() if name.startswith(_REGISTRY)}
    if problem := registry_problem(shell.environ):
        raise Refused(problem)
    for name in sorted(given.keys() - _HONOURED):
        container.warn(f"{_REGISTRY}{name} has no effect")
    listeners = given.get("LISTENERS", f"http://:{given.get('PORT', '8081')}")
    ports = [_listener_port(listener) for listener in listeners.split(",")]
    servers = given.get("KAFKASTORE_BOOTSTRAP_SERVERS") or given.get("KAFKASTORE_CONNECTION_URL", "")
    store = await _open_store(container, servers) / given.get("KAFKASTORE_TOPIC", "_schemas").encode().hex()[:99]
    await start_registry(container, ports[0], store)
    level = next(filter(None, map(given.get, _LEVELS)), DEFAULT_LEVEL)
    await _set_default_level(container.ports.address("localhost", ports[0]), level, store.with_suffix(".level"))
    await add_listeners(container, ports)
    streams.out(b"Server started, listening for requests...\n")
    container.set_ready()
    return await forever()


def _listener_port(listener: str) -> int:
    if (match := re.fullmatch(r"http://.*:([^/]*)/?", listener.strip())) is None:
        raise Refused(_ONLY_HTTP)
    return _port(f"the port in {_REGISTRY}LISTENERS", match[1])


async def _open_store(container: Container, servers: str) -> Path:
    """Wait for a broker in which a registry is told to store its schemas, and return the folder for them."""
    addresses = [(host, int(port)) for host, port in re.findall(r"([^\s/:,]+):([0-9]+)", servers)]
    if not addresses:
        raise Refused(f"{_REGISTRY}KAFKASTORE_BOOTSTRAP_SERVERS must name a Kafka container")
    for _ in range(int(_KAFKA_TIMEOUT_S / _POLL_S)):
        if log_dirs := _log_dirs(container, addresses):
            break
        await asyncio.sleep(_POLL_S)
    else:
        raise Refused(f"the Schema Registry cannot reach {servers}: no broker in its networks is ready there")
    stores = container.host.schema_stores
    store = container.resources.enter_context(stores.using(log_dirs))
    if container.host.options.socket is None and any(map(stores.is_users_folder, log_dirs.values())):
        container.warn("the broker's records outlast this command, but the schemas do not. To keep them, pass --socket")

    async def add_later_brokers() -> None:
        while True:
            await asyncio.sleep(_OWNER_POLL_S)
            stores.add_owners(store, _log_dirs(container, addresses))

    container.background(add_later_brokers())
    return store


def _log_dirs(container: Container, addresses: list[tuple[str, int]]) -> dict[str, Path]:
    """Return the first log directory of each ready broker at the addresses, by its id."""
    log_dirs = {}
    for host, port in addresses:
        server = container.find_server(host, port)
        if server is None:
            continue
        broker = _broker_behind(server)
        if broker is not None and broker.nodes and broker.nodes[0].is_ready:
            log_dir = broker.nodes[0].log_dir
            if found_id := directory_id(log_dir):
                log_dirs[found_id] = log_dir
    return log_dirs


def _broker_behind(server: Container) -> Container | None:
    """Return `server` if it is a broker, or the broker that uses it as its ZooKeeper. The broker must be ready."""
    if server.nodes:
        return server
    for peer, _ in server.host.peers(server):
        hosts = re.findall(r"(?:^|,)\s*([^:,/]+)", peer.zookeeper)
        if peer.open_ports and server in map(peer.find, hosts):
            return peer
    return None


async def _set_default_level(address: tuple[str, int], level: str, file: Path) -> None:
    """Set the registry's compatibility level, unless a client has changed it in an earlier container.

    The level is stored with the schemas, although a variable must apply only to its own container. So `file` remembers
    the level that the last container's variables have set.
    """
    if level.upper() not in LEVELS:
        raise Refused(f"the Schema Registry does not have the compatibility level {level!r}")
    level, earlier = level.upper(), file.read_text() if file.exists() else DEFAULT_LEVEL
    if level == earlier:
        return
    client = HttpClient(TcpNetwork(), SystemClock(asyncio.get_running_loop()), 30_000)
    stored = json.loads((await client.send(*address, Request("GET", "/config"))).body)
    if stored.get("compatibilityLevel", earlier) == earlier:
        body, headers = json.dumps({"compatibility": level}).encode(), {"content-type": "application/json"}
        if (status := (await client.send(*address, Request("PUT", "/config", "", headers, body))).status) != 200:
            raise Refused(f"the Schema Registry's compatibility level cannot be set: status {status}")
        file.write_text(level)


async def ryuk(shell: Shell, words: list[str], streams: Streams) -> int:
    """Run the cleaner of Testcontainers. A test process sends it the labels of its containers, and stays connected."""
    container = shell.container
    cleaner = container.host.new_cleaner(container)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with cleaner.client() as add_filter:
            async for line in reader:
                add_filter(line.decode(errors="replace").strip())
                writer.write(b"ACK\n")

    await _listen(container, _port("RYUK_PORT", shell.environ.get("RYUK_PORT", "8080")), serve)
    streams.out(b"ryuk: Started!\n")  # Python's module waits for " Started!", with the space
    container.set_ready()
    return await forever()
