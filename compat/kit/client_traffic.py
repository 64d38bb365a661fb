"""Records the requests that real client libraries send to klamm, on all their connections.

`python -m compat.kit.client_traffic` rewrites `client_fields.json`. It needs Java, Maven, Go and Node.
"""

from __future__ import annotations

import json
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from compat.clients import scenario
from compat.clients.client_libraries import IN_CLIENT_TABLE
from compat.features.proxy.running import RunningProxy
from compat.harness.targets import KlammTarget
from compat.kit.client_fields import PATH, filled_fields
from compat.kit.client_versions import clients
from klamm.kproto.catalog import message_class
from klamm.kproto.frame import read_request_header
from klamm.proxy.trace import REQUEST, read_trace


class Request(NamedTuple):
    """A recorded request, with the names of its filled fields."""

    api: str
    version: int
    fields: set[str]


@dataclass(frozen=True)
class _Proxied:
    """The scenario's broker, reached through a proxy. It cannot be restarted."""

    bootstrap: str

    def start(self) -> None:
        raise NotImplementedError

    stop = kill = start


@contextmanager
def running_broker() -> Iterator[KlammTarget]:
    """Run klamm with a short KIP-848 heartbeat interval, because each rebalance waits for several heartbeats."""
    target = KlammTarget(
        {"group.consumer.min.heartbeat.interval.ms": "100", "group.consumer.heartbeat.interval.ms": "100"}
    )
    try:
        with target:
            yield target
    finally:
        target.remove()


def requests_of(name: str, to: str, directory: Path, *, has_transaction: bool = False) -> list[Request]:
    """Run the group scenario with one library through a recording proxy, and return its requests."""
    library = IN_CLIENT_TABLE[name]
    protocols = ["eager", "consumer"] if "ConsumerGroupHeartbeat" in clients()[name]["versions"] else ["eager"]
    trace = directory / "trace"
    with RunningProxy(to, directory, "--record", str(trace), "--show", "none") as proxy, library.opened() as client:
        for protocol in protocols:
            scenario.group_of_two(client, _Proxied(proxy.address), protocol=protocol)
        if has_transaction:
            _run_transaction(client, proxy.address)
    events = read_trace(trace.read_text(encoding="utf-8").splitlines()).events
    return [_decoded(event.fields["api"], event.frame) for event in events if event.kind == REQUEST and event.frame]


def _decoded(api: str, frame: bytes) -> Request:
    header = read_request_header(memoryview(frame))
    request = message_class(f"{api}Request").decode_from(frame, header.body, header.api_version)[0]
    return Request(api, header.api_version, filled_fields(request, header.api_version))


def _run_transaction(client: scenario.Client, bootstrap: str) -> None:
    name = scenario.free_name("transaction")
    client.create_topic(bootstrap, name, scenario.PARTITIONS)
    with closing(client.producer(bootstrap, compression="none", idempotent=True, transactional_id=name)) as producer:
        producer.begin()
        sent = scenario.send(producer, name, scenario.make_records(client, 8, 1), scenario.Ledger())
        producer.end(commit=True)
    with closing(client.consumer(bootstrap, group=None, read_committed=True)) as consumer:
        consumer.assign(name)
        scenario.read(consumer, len(sent))


def main() -> None:
    fields: dict[str, dict[str, set[int]]] = {}
    with running_broker() as broker:
        for name in IN_CLIENT_TABLE:
            with tempfile.TemporaryDirectory() as directory:
                requests = requests_of(name, broker.bootstrap, Path(directory), has_transaction=True)
            for request in requests:
                for field in request.fields:
                    fields.setdefault(field, {}).setdefault(name, set()).add(request.version)
    lines = [f'"{field}": {json.dumps(fields[field], default=sorted)}' for field in sorted(fields)]
    PATH.write_text("{\n" + ",\n".join(lines) + "\n}\n", encoding="utf-8")


if __name__ == "__main__":
    main()
