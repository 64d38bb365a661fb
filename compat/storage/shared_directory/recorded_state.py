"""Records what an earlier klamm release stores besides records: groups of all types, transactions, feature levels,
configs, ACLs, quotas, users and schemas.

    python -m compat.storage.shared_directory.recorded_state klamm-NAME DIR     # DIR is a checkout of klamm

`tests/data/directories/state/NAME.tar.xz` has the directory `data` and that release's responses about it.
"""

from __future__ import annotations

import argparse
import json
import tempfile
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from compat.harness.connection import Connection, alter, await_leaders, create_topic
from compat.harness.ports import free_port
from compat.storage.directory import SharedDirectory
from compat.storage.reading import Reading
from compat.storage.shared_directory import share_group, streams_group
from compat.storage.shared_directory.clients import SETTINGS, TOPICS, advance_all, all_clients, begin_all
from compat.storage.shared_directory.recorded import RECORDED, pack
from klamm.client.configs import BROKER
from klamm.kproto.catalog import message_class
from klamm.kproto.json_form import to_json
from klamm.server.config.authorizer_settings import STANDARD_AUTHORIZER

STATES = RECORDED / "state"
_ANY = dict.fromkeys(("resource_type_filter", "pattern_type_filter", "operation", "permission_type"), 1)
_SCHEMAS = [
    ("a", "AVRO", '{"type": "record", "name": "A", "fields": []}'),
    ("a", "AVRO", '{"type": "record", "name": "A", "fields": [{"name": "n", "type": "int", "default": 1}]}'),
    ("p", "PROTOBUF", 'syntax = "proto3"; message P { string name = 1; }'),
    ("j", "JSON", '{"type": "string"}'),
]


class Broker:
    """A klamm with an authorizer and a Schema Registry."""

    def __init__(self, connection: Connection, registry_port: int) -> None:
        self.connection, self._registry_port = connection, registry_port

    def ask(self, api: str, version: int, **values: Any) -> Any:
        response = self.connection.ask(message_class(f"{api}Request"), version, **values)
        return to_json(response, version, response.__schema__.is_flexible(version))

    def http(self, method: str, path: str, body: Any = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        url, headers = f"http://127.0.0.1:{self._registry_port}{path}", {"Content-Type": "application/json"}
        with urllib.request.urlopen(urllib.request.Request(url, data, headers, method=method), timeout=30) as response:
            return json.load(response)


@contextmanager
def running(place: SharedDirectory) -> Iterator[Broker]:
    port = free_port()
    place.options = ["--registry", str(port)]
    protection = {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:ANONYMOUS"}
    process = place.start("klamm", **SETTINGS, **protection)
    try:
        with Connection(place.bootstrap) as connection:
            yield Broker(connection, port)
        process.stop()
    finally:
        process.kill()


def fill(broker: Broker) -> None:
    connection, clients = broker.connection, all_clients()
    for name, partitions in TOPICS.items():
        create_topic(connection.bootstrap, name, partitions)
    begin_all(clients, connection)
    advance_all(clients, connection)
    rule = {"resource_type": 2, "resource_name": "a", "principal": "User:alice", "host": "*", "operation": 3}
    rules = [{**rule, "resource_pattern_type": kind, "permission_type": kind - 1} for kind in (3, 4)]
    broker.ask("CreateAcls", 3, creations=rules)
    entity, ops = [{"entity_type": "user", "entity_name": "alice"}], [{"key": "producer_byte_rate", "value": 1e6}]
    broker.ask("AlterClientQuotas", 1, entries=[{"entity": entity, "ops": ops}])
    user = {"name": "alice", "mechanism": 2, "iterations": 5000, "salt": b"salt", "salted_password": b"password"}
    broker.ask("AlterUserScramCredentials", 0, upsertions=[user])
    alter(connection.bootstrap, "", {"message.max.bytes": "2000000"}, BROKER)
    for subject, kind, text in _SCHEMAS:
        broker.http("POST", f"/subjects/{subject}/versions", {"schemaType": kind, "schema": text})
    broker.http("PUT", "/config/a", {"compatibility": "FULL"})


def read(broker: Broker) -> Reading:
    """The responses about all of it."""
    await_leaders(broker.connection.bootstrap)
    listed = broker.ask("ListGroups", 5)["groups"]
    groups = {kind: sorted(g["groupId"] for g in listed if g["groupType"] == kind) for kind in ("classic", "consumer")}
    shared = [{"group_id": name, "topics": None} for name in (share_group.GROUP, share_group.IDLE)]
    committed = [{"group_id": name, "topics": None} for name in (*groups["classic"], *groups["consumer"])]
    ids = sorted(row["transactionalId"] for row in broker.ask("ListTransactions", 1)["transactionStates"])
    resources = [{"resource_type": 4, "resource_name": ""}, {"resource_type": 32, "resource_name": share_group.GROUP}]
    configs = broker.ask("DescribeConfigs", 4, resources=[{**row, "configuration_keys": None} for row in resources])
    return {
        "groups": listed,
        "classic groups": broker.ask("DescribeGroups", 5, groups=groups["classic"])["groups"],
        "consumer groups": broker.ask("ConsumerGroupDescribe", 1, group_ids=groups["consumer"])["groups"],
        "share groups": broker.ask("ShareGroupDescribe", 1, group_ids=[share_group.GROUP])["groups"],
        "streams groups": broker.ask("StreamsGroupDescribe", 1, group_ids=[streams_group.GROUP])["groups"],
        "offsets": broker.ask("OffsetFetch", 9, groups=committed)["groups"],
        "share offsets": broker.ask("DescribeShareGroupOffsets", 0, groups=shared)["groups"],
        "transactions": broker.ask("DescribeTransactions", 0, transactional_ids=ids)["transactionStates"],
        "features": broker.ask("ApiVersions", 3, client_software_name="a", client_software_version="1")[
            "finalizedFeatures"
        ],
        "settings": [
            [c["name"], c["value"]] for r in configs["results"] for c in r["configs"] if c["configSource"] in (3, 8)
        ],
        "ACLs": broker.ask(
            "DescribeAcls", 3, **_ANY, resource_name_filter=None, principal_filter=None, host_filter=None
        )["resources"],
        "quotas": broker.ask("DescribeClientQuotas", 1)["entries"],
        "users": broker.ask("DescribeUserScramCredentials", 0)["results"],
        "schemas": [broker.http("GET", "/schemas"), broker.http("GET", "/config/a")],
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("name", help="of the recording")
    parser.add_argument("checkout", type=Path, metavar="DIR")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="recorded-") as directory:
        place = SharedDirectory(Path(directory))
        place.klamm = options.checkout.resolve()
        with running(place) as broker:
            fill(broker)
        with running(place) as broker:
            reading = read(broker)
        pack(place, reading, STATES / f"{options.name}.tar.xz")


if __name__ == "__main__":
    main()
