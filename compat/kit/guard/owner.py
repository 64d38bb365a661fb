"""Simulates a server's existing user, so that tests can check that the kit leaves their data unchanged.

It creates data of every kind on the server, and reads the server's state for comparison.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from typing import Any, Final

from compat.harness.waiting import wait_until
from compat.kit.guard.client import Client, Server, error_codes
from klamm.kproto import errors, records
from klamm.kproto.record_encoding import Record

_DAY_MS: Final = 86_400_000
SETTINGS: Final[Mapping[str, str]] = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "log.retention.check.interval.ms": "500",
    "log.initial.task.delay.ms": "100",
    "transaction.max.timeout.ms": str(_DAY_MS),  # the open transaction must outlast a slow run
}
"""The settings for the server under test.

Retention runs twice a second, so that the old records vanish at once if a kit run wrongly removes the dynamic
`log.retention.ms` that protects them.
"""
TOPICS: Final = ("ledger", "orders", "kit-foo", "kit-0123456789ab-0-other", "no.such.topic", "t", "collide.with_it")
GROUPS: Final = ("shop", "g", "a", "any", "no.such.group", "kit-foo")
"""The ids of the simulated user's groups. Test cases use most of these ids too, so a gap in the guard would show."""
_TOPIC, _BROKER, _LOGGERS, _METRICS, _GROUP = 2, 4, 8, 16, 32


class Owner:
    """A client that acts as the server's existing user. Unlike the kit's clients, it may change anything."""

    def __init__(self, bootstrap: str) -> None:
        self._server = Server(bootstrap, None)
        self._server.look()
        self.client = Client(self._server, "owner")

    def do(self, api: str, newest: int = 99, /, **values: Any) -> Any:
        """Repeat a request until it has no error, and return the response."""
        responses = []

        def succeeds() -> bool:
            responses.append(self.client.call(api, newest, **values))
            return not any(error_codes(responses[-1]) - {errors.MEMBER_ID_REQUIRED})

        wait_until(succeeds, lambda: f"{api} succeeds: {responses[-1]}")
        return responses[-1]

    def _set(self, kind: int, name: str, key: str, value: str) -> None:
        configs = [{"name": key, "config_operation": 0, "value": value}]
        self.do(
            "IncrementalAlterConfigs", resources=[{"resource_type": kind, "resource_name": name, "configs": configs}]
        )

    def move_in(self) -> None:
        """Fill the server with data that the kit must not change.

        This includes settings, old records, groups, an open transaction, ACLs, quotas, users and feature levels.
        """
        self._set(_BROKER, "", "log.retention.ms", "-1")
        self._set(_BROKER, "1", "log.cleaner.backoff.ms", "12345")
        self._set(_METRICS, "metrics", "interval.ms", "60000")
        self._set(_GROUP, "g", "consumer.session.timeout.ms", "50000")
        self.do("UpdateFeatures", timeout_ms=30000, feature_updates=[
            {"feature": "eligible.leader.replicas.version", "max_version_level": 0, "upgrade_type": 2}
        ])  # fmt: skip
        for kind, key in ((0, "g"), (1, "t"), (2, "g:AAAAAAAAAAAAAAAAAAAAAQ:0")):
            self.do("FindCoordinator", key_type=kind, coordinator_keys=[key])
        month_ago_ms = int(time.time() - 30 * 86400) * 1000
        entries = [Record(offset=i, timestamp=month_ago_ms + i, key=None, value=b"entry") for i in range(100)]
        for name in TOPICS:
            topic = {"name": name, "num_partitions": 1, "replication_factor": -1}
            self.do("CreateTopics", topics=[topic], timeout_ms=30000)
            rows = [{"index": 0, "records": records.build_batch(entries)}]
            self.do("Produce", 9, acks=-1, timeout_ms=30000, topic_data=[{"name": name, "partition_data": rows}])
        self._set(_TOPIC, "orders", "retention.ms", "-1")
        offsets = [{"name": "ledger", "partitions": [{"partition_index": 0, "committed_offset": 7}]}]
        for group in GROUPS:
            self.do("OffsetCommit", 8, group_id=group, topics=offsets)
        producer = self.do("InitProducerId", transactional_id="nobody", transaction_timeout_ms=_DAY_MS)
        self.do("AddOffsetsToTxn", transactional_id="nobody", producer_id=producer.producer_id,
                producer_epoch=producer.producer_epoch, group_id="shop")  # fmt: skip
        acl = {"principal": "User:billing", "host": "*", "operation": 4, "permission_type": 3, "resource_type": _TOPIC}
        patterns = (("t", 3), ("*", 3), ("kit-", 4))
        self.do("CreateAcls", creations=[{**acl, "resource_name": n, "resource_pattern_type": p} for n, p in patterns])
        for kind_of_entity, user in (("user", "billing"), ("user", None), ("client-id", "a")):
            entity = [{"entity_type": kind_of_entity, "entity_name": user}]
            self.do(
                "AlterClientQuotas", entries=[{"entity": entity, "ops": [{"key": "producer_byte_rate", "value": 1e9}]}]
            )
        secret = {"mechanism": 1, "iterations": 8192, "salt": b"salt", "salted_password": b"p" * 32}
        self.do("AlterUserScramCredentials", deletions=[], upsertions=[{"name": n, **secret} for n in ("alice", "bob")])
        for node_id in self._server.brokers:
            with Client(self._server, node_id=node_id) as client:
                wait_until(_has_users(client), f"broker {node_id} has the users")

    def state(self) -> dict[str, Any]:
        """Return a snapshot of the server's topics, groups, settings, ACLs and so on.

        Tests compare the snapshots from before and after a kit run, so values that change by themselves are left out.
        """
        state: dict[str, Any] = {}
        metadata = self.do("Metadata", topics=None, allow_auto_topic_creation=False)
        state["brokers"] = sorted(broker.node_id for broker in metadata.brokers)
        for topic in metadata.topics:
            state[f"topic {topic.name}"] = (
                topic.topic_id,
                sorted((p.partition_index, *p.replica_nodes) for p in topic.partitions),
            )
            for at in () if topic.is_internal else (-2, -1):
                rows = [{"name": topic.name, "partitions": [{"partition_index": 0, "timestamp": at}]}]
                (partition,) = self.do("ListOffsets", replica_id=-1, topics=rows).topics[0].partitions
                state[f"offset {at} of {topic.name}"] = partition.offset
        for group in self.do("ListGroups").groups:
            committed = self.do("OffsetFetch", 7, group_id=group.group_id, topics=None)
            state[f"group {group.group_id}"] = _plain(group), _plain(committed)
        resources = self.do("ListConfigResources", resource_types=[_TOPIC, _METRICS, _GROUP]).config_resources
        for kind, name in [(_BROKER, ""), *((row.resource_type, row.resource_name) for row in resources)]:
            state[f"settings {kind} {name}"] = _settings(self.client, kind, name)
        for node_id in self._server.brokers:
            with Client(self._server, node_id=node_id) as client:
                state[f"settings of {node_id}"] = _settings(client, _BROKER, str(node_id))
                state[f"root logger of {node_id}"] = _settings(client, _LOGGERS, str(node_id)).get("root")
        every = dict.fromkeys(("resource_type_filter", "pattern_type_filter", "operation", "permission_type"), 1)
        nulls = dict.fromkeys(("resource_name_filter", "principal_filter", "host_filter"))
        open_ones = self.do("ListTransactions", state_filters=["Ongoing"], producer_id_filters=[]).transaction_states
        features = self.do("ApiVersions", client_software_name="a", client_software_version="1").finalized_features
        return state | {
            "acls": _plain(self.do("DescribeAcls", **every, **nulls).resources),
            "quotas": _plain(self.do("DescribeClientQuotas", components=[], strict=False).entries),
            "users": _plain(self.do("DescribeUserScramCredentials", users=None).results),
            "features": _plain(features),
            "transactions": _plain(open_ones),
        }


def _has_users(client: Client) -> Callable[[], bool]:
    return lambda: len(client.call("DescribeUserScramCredentials", users=None).results) == 2


def _settings(client: Client, kind: int, name: str) -> dict[str, str | None]:
    resource = {"resource_type": kind, "resource_name": name, "configuration_keys": None}
    return {row.name: row.value for row in client.call("DescribeConfigs", resources=[resource]).results[0].configs}


def _plain(value: Any) -> Any:
    return sorted(map(repr, value)) if isinstance(value, list) else repr(value)
