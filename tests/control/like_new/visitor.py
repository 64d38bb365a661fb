"""`Visitor`: a client that sends raw requests to a cluster, and writes down all that it is told."""

from __future__ import annotations

import base64
import json
import urllib.error
import urllib.request
from collections.abc import Iterator
from itertools import count
from typing import Any, Final

from compat.harness.fitting import fit
from compat.harness.waiting import wait_until
from compat.kit.guard.client import error_codes
from klamm.client.sasl_login import SaslLogin
from klamm.kproto import errors
from klamm.kproto.apis import APIS
from klamm.kproto.catalog import message_class
from klamm.kproto.schema import Struct
from klamm.presets.passwords import PUBLISHED, USER
from klamm.presets.preset import SCRAM_MECHANISM
from klamm.testing import Cluster
from klamm.testing.wire import WireClient

_VERSIONS: Final = {api.name: api.high for api in APIS.values()} | {"AddPartitionsToTxn": 3}
"""The version in which each API is sent. Later versions of AddPartitionsToTxn are only for brokers."""
_ASK_ELSEWHERE: Final = {
    errors.NOT_LEADER_OR_FOLLOWER, errors.NOT_COORDINATOR, errors.COORDINATOR_NOT_AVAILABLE,
    errors.COORDINATOR_LOAD_IN_PROGRESS, errors.CONCURRENT_TRANSACTIONS, errors.LEADER_NOT_AVAILABLE,
}  # fmt: skip
_RANDOM: Final = {
    "cluster_id", "port", "topic_id", "member_id", "leader", "token_id", "hmac", "replica_directory_id", "log_dir",
    "leader_id", "node_id", "controller_id", "replica_nodes", "isr_nodes", "node_endpoints", "current_leader",
}  # fmt: skip
"""The fields that differ even between two new clusters: ids, ports, and the placement of partitions."""
_ADVANCING: Final = {
    "issue_timestamp_ms", "expiry_timestamp_ms", "max_timestamp_ms", "issue_timestamp", "expiry_timestamp",
    "max_timestamp", "last_timestamp",
    "last_fetch_timestamp", "last_caught_up_timestamp", "transaction_start_time_ms",
    "finalized_features_epoch", "log_end_offset", "total_bytes", "usable_bytes",
}  # fmt: skip
"""The fields that show the time, the length of the metadata log, or the free space."""
_CONTINUED: Final = {"producer_id", "producer_epoch", "leader_epoch"}
"""The fields that docs/reference/reset.md lists as never going backwards."""
_ONLY_IF_SET: Final = {"throttle_time_ms", "session_id"}
"""The fields whose exact value is random or depends on timing. What counts is whether they are 0."""


class Visitor:
    """A super user of a cluster. `told` has one line for each value in the responses to `note`."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.node_ids = list(cluster.nodes)
        self.told: set[str] = set()
        self.sent: set[str] = set()
        """The names of the APIs that it has sent with success."""
        self.connections: dict[tuple[int, str], WireClient] = {}
        """The open connections, by node id and client id."""
        self.step = ""
        """What it is doing, for the subject of the responses to `change`."""
        self._numbers = count(1)

    def close(self) -> None:
        for connection in self.connections.values():
            connection.close()
        self.connections.clear()

    def ask_node(self, node_id: int, api: str, *, client: str = "visitor", **fields: Any) -> Any:
        """Send a request to one node, and return its response."""
        if (node_id, client) not in self.connections:
            connection = WireClient(self.cluster.nodes[node_id].bootstrap_servers, timeout_s=10, client_id=client)
            self.connections[node_id, client] = connection
            connection.authenticate(SaslLogin(SCRAM_MECHANISM, USER, PUBLISHED[USER]))
        version = _VERSIONS[api]
        request = fit(message_class(f"{api}Request"), version, **fields)
        return self.connections[node_id, client].ask(request, version, message_class(f"{api}Response"))

    def ask(self, api: str, *, leader_of: str = "", **fields: Any) -> Any:
        """Send a request to one node after another, and return the response of its leader or coordinator.

        Followers answer some requests too, possibly with older data. For those, name the topic in `leader_of`.
        """
        responses = []

        def is_answered() -> bool:
            for node_id in self._leaders(leader_of) or self.node_ids:
                responses.append(self.ask_node(node_id, api, **fields))
                if not error_codes(responses[-1]) & _ASK_ELSEWHERE:
                    return True
            return False

        wait_until(is_answered, lambda: f"a node that serves {api}: {responses[-1]}")
        return responses[-1]

    def change(self, api: str, **fields: Any) -> Any:
        """Send a request that must succeed, and note its response."""
        response = self.ask(api, **fields)
        assert error_codes(response) <= {errors.NONE}, response
        self.sent.add(api)
        self.note(f"{self.step}: {api}", response)
        return response

    def note(self, subject: str, value: Any) -> None:
        self.told.update(f"{subject}{line}" for line in _lines(value))

    def settle(self) -> None:
        """Wait until all nodes have applied the metadata changes so far, by making one more that they all must show."""
        rate = 1e9 + next(self._numbers)
        entity = [{"entity_type": "client-id", "entity_name": "barrier"}]
        self.ask(
            "AlterClientQuotas", entries=[{"entity": entity, "ops": [{"key": "producer_byte_rate", "value": rate}]}]
        )

        def has_rate(node_id: int) -> bool:
            entries = self.ask_node(node_id, "DescribeClientQuotas", components=[]).entries
            return any(value.value == rate for entry in entries for value in entry.values)

        wait_until(lambda: all(map(has_rate, self.node_ids)), pause_s=0.001)

    def topic_id(self, name: str) -> bytes:
        return bytes(self._topic(name).topic_id)

    def _leaders(self, topic: str) -> list[int]:
        """Return the leader of a topic's first partition, or nothing if there is no such topic."""
        partitions = self._topic(topic).partitions if topic else []
        return [partition.leader_id for partition in partitions if partition.partition_index == 0]

    def _topic(self, name: str) -> Any:
        return self.ask("Metadata", topics=[{"name": name}], allow_auto_topic_creation=False).topics[0]

    def registry(self, method: str, path: str, body: object = None) -> tuple[int, str]:
        """Send a request to the Schema Registry, and return the response's status and text."""
        login = base64.b64encode(f"{USER}:{PUBLISHED[USER]}".encode()).decode()
        headers = {"Content-Type": "application/json", "Authorization": f"Basic {login}"}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.cluster.registry_url + path, data, headers, method=method)
        try:
            response = urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            return response.status, response.read().decode()


def _lines(value: Any) -> Iterator[str]:
    """Yield the path and value of each field. An array's element is identified by its strings, not by its position."""
    if isinstance(value, Struct):
        for field in value.__schema__.fields:
            inner = getattr(value, field.name)
            if field.name in _ONLY_IF_SET:
                yield f".{field.name} is set: {bool(inner)}"
            elif field.name == "records":  # they have timestamps and producer ids
                yield f".records has {len(inner or b'')} bytes"
            elif not _is_ignored(field.name):
                yield from (f".{field.name}{line}" for line in _lines(inner))
    elif isinstance(value, list | tuple):
        for element in value:
            yield from (f"[{_name(element)}]{line}" for line in _lines(element))
    else:
        yield f" = {bytes(value) if isinstance(value, memoryview) else value!r}"


def _name(element: Any) -> str:
    if not isinstance(element, Struct):
        return ""
    names = [field.name for field in element.__schema__.fields if not _is_ignored(field.name)]
    return next((text for name in names if isinstance(text := getattr(element, name), str) and text), "")


def _is_ignored(field_name: str) -> bool:
    return field_name in _RANDOM or field_name in _ADVANCING or field_name in _CONTINUED
