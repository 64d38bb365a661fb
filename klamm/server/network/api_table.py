"""The table of served APIs, with one row per API for its handler, ACL rules and quota.

Protocol facts about an API (key, versions, listeners) are in `klamm/kproto/apis.py`. Authorization rules and quotas
follow Kafka, except that requests between nodes are never throttled.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import Final

from klamm.kproto import apis
from klamm.kproto.apis import APIS, Api
from klamm.server.quotas.throttle import Quota
from klamm.server.security import api_rules as rules
from klamm.server.security.access import NO_CHECK, Access, on_cluster, on_configs, on_group, on_topics
from klamm.server.security.permissions import Operation, ResourceType
from klamm.tuples import NamedTuple

SMALL_FRAME_BYTES: Final = 16384
"""Requests larger than this are decoded in steps, yielding to the event loop in between."""


class Responder(Enum):
    """Who responds to a request."""

    NODE = auto()
    """The node that receives it."""
    CONTROLLER = auto()
    """The active controller: brokers forward the request to it."""
    QUORUM = auto()
    """Any replica of the metadata log, which may refer to the leader."""


class Split(NamedTuple):
    """Describes how to split a request with independent elements into chunks, and how to join the results."""

    elements: str
    """The name of the request's array of elements."""
    results: str
    """The name of the response's array of results."""
    since: int = 0
    """The first API version that has both arrays."""
    is_distinct: bool = False
    """Whether duplicate elements are removed first."""


class Row(NamedTuple):
    """How one API is served."""

    handler: str
    """The name of the handler's module in `server/handlers`."""
    responder: Responder
    access: Access
    quota: Quota = Quota.REQUEST
    is_pipelined: bool = False
    """Whether requests may start before earlier ones of this API have a response. They still take effect in order."""
    split: Split | None = None
    has_short_responses: bool = False
    """Whether responses are no larger than their requests, apart from records."""
    on_controller: Row | None = None
    """The row to use on controller listeners, if it differs."""


_NODE, _CONTROLLER, _QUORUM = Responder
_READ, _DELETE, _ALTER, _DESCRIBE = Operation.READ, Operation.DELETE, Operation.ALTER, Operation.DESCRIBE
_CREATE, _CLUSTER = Operation.CREATE, ResourceType.CLUSTER
_INTERNAL: Final = on_cluster(Operation.CLUSTER_ACTION)

# fmt: off
ROWS: Final[dict[int, Row]] = {
    apis.PRODUCE: Row("produce", _NODE, rules.PRODUCE, Quota.PRODUCE, is_pipelined=True, has_short_responses=True),
    apis.FETCH: Row("fetch", _NODE, rules.FETCH, Quota.FETCH, has_short_responses=True,
        on_controller=Row("quorum_request", _QUORUM, _INTERNAL, Quota.EXEMPT, has_short_responses=True)),
    apis.LIST_OFFSETS: Row("list_offsets", _NODE, on_topics(_DESCRIBE)),
    apis.METADATA: Row("metadata", _NODE, rules.METADATA),
    apis.OFFSET_COMMIT: Row("offset_commit", _NODE, rules.OFFSET_COMMIT, has_short_responses=True),
    apis.OFFSET_FETCH: Row("offset_fetch", _NODE, rules.OFFSET_FETCH, split=Split("groups", "groups", since=8)),
    apis.FIND_COORDINATOR: Row("find_coordinator", _NODE, rules.FIND_COORDINATOR,
        split=Split("coordinator_keys", "coordinators", since=4)),
    apis.JOIN_GROUP: Row("join_group", _NODE, on_group(_READ)),
    apis.HEARTBEAT: Row("heartbeat", _NODE, on_group(_READ), has_short_responses=True),
    apis.LEAVE_GROUP: Row("leave_group", _NODE, on_group(_READ), split=Split("members", "members", since=3)),
    apis.SYNC_GROUP: Row("sync_group", _NODE, on_group(_READ), has_short_responses=True),
    apis.DESCRIBE_GROUPS: Row("describe_groups", _NODE, on_group(_DESCRIBE, "groups"), split=Split("groups", "groups")),
    apis.LIST_GROUPS: Row("list_groups", _NODE, rules.LIST_GROUPS),
    apis.SASL_HANDSHAKE: Row("sasl_handshake", _NODE, NO_CHECK),
    apis.API_VERSIONS: Row("api_versions", _NODE, NO_CHECK),
    apis.CREATE_TOPICS: Row("create_topics", _CONTROLLER, rules.CREATE_TOPICS, Quota.CONTROLLER_MUTATION),
    apis.DELETE_TOPICS: Row("delete_topics", _CONTROLLER, rules.DELETE_TOPICS, Quota.CONTROLLER_MUTATION),
    apis.DELETE_RECORDS: Row("delete_records", _NODE, on_topics(_DELETE)),
    apis.INIT_PRODUCER_ID: Row("init_producer_id", _NODE, rules.INIT_PRODUCER_ID, has_short_responses=True),
    apis.ADD_PARTITIONS_TO_TXN: Row("add_partitions_to_txn", _NODE, rules.ADD_PARTITIONS_TO_TXN,
        split=Split("transactions", "results_by_transaction", since=4)),
    apis.ADD_OFFSETS_TO_TXN: Row("add_offsets_to_txn", _NODE, rules.ADD_OFFSETS_TO_TXN, has_short_responses=True),
    apis.END_TXN: Row("end_txn", _NODE, rules.END_TXN, has_short_responses=True),
    apis.OFFSET_FOR_LEADER_EPOCH: Row("offset_for_leader_epoch", _NODE,
        on_topics(_DESCRIBE, instead=(Operation.CLUSTER_ACTION, _CLUSTER))),
    apis.WRITE_TXN_MARKERS: Row("write_txn_markers", _NODE,
        on_cluster(Operation.CLUSTER_ACTION, instead=(_ALTER, _CLUSTER)), Quota.EXEMPT),
    apis.TXN_OFFSET_COMMIT: Row("txn_offset_commit", _NODE, rules.TXN_OFFSET_COMMIT, has_short_responses=True),
    apis.DESCRIBE_ACLS: Row("describe_acls", _NODE, on_cluster(_DESCRIBE)),
    apis.CREATE_ACLS: Row("create_acls", _CONTROLLER, on_cluster(_ALTER)),
    apis.DELETE_ACLS: Row("delete_acls", _CONTROLLER, on_cluster(_ALTER)),
    apis.DESCRIBE_CONFIGS: Row("describe_configs", _NODE, on_configs(Operation.DESCRIBE_CONFIGS)),
    apis.ALTER_CONFIGS: Row("alter_configs", _NODE, on_configs(Operation.ALTER_CONFIGS),
        on_controller=Row("controller_request", _CONTROLLER, on_configs(Operation.ALTER_CONFIGS))),
    apis.ALTER_REPLICA_LOG_DIRS: Row("alter_replica_log_dirs", _NODE, on_cluster(_ALTER)),
    apis.DESCRIBE_LOG_DIRS: Row("describe_log_dirs", _NODE, on_cluster(_DESCRIBE)),
    apis.SASL_AUTHENTICATE: Row("sasl_authenticate", _NODE, NO_CHECK),
    apis.CREATE_PARTITIONS: Row("create_partitions", _CONTROLLER, on_topics(_ALTER), Quota.CONTROLLER_MUTATION),
    apis.CREATE_DELEGATION_TOKEN: Row("create_delegation_token", _CONTROLLER, NO_CHECK),
    apis.RENEW_DELEGATION_TOKEN: Row("renew_delegation_token", _CONTROLLER, NO_CHECK),
    apis.EXPIRE_DELEGATION_TOKEN: Row("expire_delegation_token", _CONTROLLER, NO_CHECK),
    apis.DESCRIBE_DELEGATION_TOKEN: Row("describe_delegation_token", _NODE, NO_CHECK),
    apis.DELETE_GROUPS: Row("delete_groups", _NODE, on_group(_DELETE, "groups_names"),
        split=Split("groups_names", "results", is_distinct=True)),
    apis.ELECT_LEADERS: Row("elect_leaders", _CONTROLLER, on_cluster(_ALTER)),
    apis.INCREMENTAL_ALTER_CONFIGS: Row("incremental_alter_configs", _NODE, on_configs(Operation.ALTER_CONFIGS),
        on_controller=Row("controller_request", _CONTROLLER, on_configs(Operation.ALTER_CONFIGS))),
    apis.ALTER_PARTITION_REASSIGNMENTS: Row("alter_partition_reassignments", _CONTROLLER, on_cluster(_ALTER)),
    apis.LIST_PARTITION_REASSIGNMENTS: Row("list_partition_reassignments", _CONTROLLER, on_cluster(_DESCRIBE)),
    apis.OFFSET_DELETE: Row("offset_delete", _NODE, rules.OFFSET_DELETE, split=Split("topics", "topics")),
    apis.DESCRIBE_CLIENT_QUOTAS: Row("describe_client_quotas", _NODE, on_cluster(Operation.DESCRIBE_CONFIGS)),
    apis.ALTER_CLIENT_QUOTAS: Row("alter_client_quotas", _CONTROLLER, on_cluster(Operation.ALTER_CONFIGS)),
    apis.DESCRIBE_USER_SCRAM_CREDENTIALS: Row("describe_user_scram_credentials", _NODE, on_cluster(_DESCRIBE)),
    apis.ALTER_USER_SCRAM_CREDENTIALS: Row("controller_request", _CONTROLLER, on_cluster(_ALTER)),
    apis.VOTE: Row("quorum_request", _QUORUM, _INTERNAL, Quota.EXEMPT),
    apis.BEGIN_QUORUM_EPOCH: Row("quorum_request", _QUORUM, _INTERNAL, Quota.EXEMPT),
    apis.END_QUORUM_EPOCH: Row("quorum_request", _QUORUM, _INTERNAL, Quota.EXEMPT),
    apis.DESCRIBE_QUORUM: Row("describe_quorum", _CONTROLLER, on_cluster(_DESCRIBE)),
    apis.ALTER_PARTITION: Row("controller_request", _CONTROLLER, _INTERNAL, Quota.EXEMPT),
    apis.UPDATE_FEATURES: Row("update_features", _CONTROLLER, on_cluster(_ALTER)),
    apis.ENVELOPE: Row("envelope", _CONTROLLER, _INTERNAL, Quota.EXEMPT),
    apis.FETCH_SNAPSHOT: Row("quorum_request", _QUORUM, _INTERNAL, Quota.EXEMPT),
    apis.DESCRIBE_CLUSTER: Row("describe_cluster", _NODE, NO_CHECK,
        on_controller=Row("describe_cluster", _NODE, on_cluster(_ALTER))),
    apis.DESCRIBE_PRODUCERS: Row("describe_producers", _NODE, on_topics(_READ)),
    apis.DESCRIBE_TRANSACTIONS: Row("describe_transactions", _NODE, rules.DESCRIBE_TRANSACTIONS,
        split=Split("transactional_ids", "transaction_states")),
    apis.LIST_TRANSACTIONS: Row("list_transactions", _NODE, rules.LIST_TRANSACTIONS),
    apis.BROKER_REGISTRATION: Row("controller_request", _CONTROLLER, _INTERNAL, Quota.EXEMPT),
    apis.BROKER_HEARTBEAT: Row("controller_request", _CONTROLLER, _INTERNAL, Quota.EXEMPT),
    apis.UNREGISTER_BROKER: Row("unregister_broker", _CONTROLLER, on_cluster(_ALTER)),
    apis.UNREGISTER_CONTROLLER: Row("unregister_controller", _CONTROLLER, on_cluster(_ALTER)),
    apis.ALLOCATE_PRODUCER_IDS: Row("controller_request", _CONTROLLER, _INTERNAL, Quota.EXEMPT),
    apis.CONTROLLER_REGISTRATION: Row("controller_request", _CONTROLLER, _INTERNAL, Quota.EXEMPT),
    apis.ASSIGN_REPLICAS_TO_DIRS: Row("controller_request", _CONTROLLER, _INTERNAL, Quota.EXEMPT),
    apis.CONSUMER_GROUP_HEARTBEAT: Row("consumer_group_heartbeat", _NODE, rules.CONSUMER_GROUP_HEARTBEAT),
    apis.CONSUMER_GROUP_DESCRIBE: Row("consumer_group_describe", _NODE, on_group(_DESCRIBE, "group_ids"),
        split=Split("group_ids", "groups")),
    apis.SHARE_GROUP_HEARTBEAT: Row("share_group_heartbeat", _NODE, rules.CONSUMER_GROUP_HEARTBEAT),
    apis.SHARE_GROUP_DESCRIBE: Row("share_group_describe", _NODE, on_group(_DESCRIBE, "group_ids"),
        split=Split("group_ids", "groups")),
    apis.STREAMS_GROUP_HEARTBEAT: Row("streams_group_heartbeat", _NODE, on_group(_READ)),
    apis.STREAMS_GROUP_DESCRIBE: Row("streams_group_describe", _NODE, on_group(_DESCRIBE, "group_ids"),
        split=Split("group_ids", "groups")),
    apis.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE: Row("streams_group_topology_description_update", _NODE,
        on_group(_READ)),
    apis.DESCRIBE_SHARE_GROUP_OFFSETS: Row("describe_share_group_offsets", _NODE, rules.DESCRIBE_SHARE_GROUP_OFFSETS,
        split=Split("groups", "groups")),
    apis.ALTER_SHARE_GROUP_OFFSETS: Row("alter_share_group_offsets", _NODE, (*on_group(_READ), *on_topics(_READ))),
    apis.DELETE_SHARE_GROUP_OFFSETS: Row("delete_share_group_offsets", _NODE, rules.OFFSET_DELETE),
    apis.LIST_CONFIG_RESOURCES: Row("list_config_resources", _NODE, on_cluster(Operation.DESCRIBE_CONFIGS)),
    apis.DESCRIBE_TOPIC_PARTITIONS: Row("describe_topic_partitions", _NODE, on_topics(_DESCRIBE, listed="topics")),
    apis.ADD_RAFT_VOTER: Row("quorum_request", _CONTROLLER, on_cluster(_ALTER)),
    apis.REMOVE_RAFT_VOTER: Row("quorum_request", _CONTROLLER, on_cluster(_ALTER)),
    apis.UPDATE_RAFT_VOTER: Row("quorum_request", _QUORUM, _INTERNAL, Quota.EXEMPT),
    apis.SHARE_FETCH: Row("share_fetch", _NODE, rules.SHARE_FETCH, Quota.FETCH),
    apis.SHARE_ACKNOWLEDGE: Row("share_acknowledge", _NODE, rules.SHARE_FETCH),
    apis.INITIALIZE_SHARE_GROUP_STATE: Row("initialize_share_group_state", _NODE, _INTERNAL, Quota.EXEMPT,
        split=Split("topics", "results")),
    apis.READ_SHARE_GROUP_STATE: Row("read_share_group_state", _NODE, _INTERNAL, Quota.EXEMPT,
        split=Split("topics", "results")),
    apis.WRITE_SHARE_GROUP_STATE: Row("write_share_group_state", _NODE, _INTERNAL, Quota.EXEMPT,
        split=Split("topics", "results")),
    apis.DELETE_SHARE_GROUP_STATE: Row("delete_share_group_state", _NODE, _INTERNAL, Quota.EXEMPT,
        split=Split("topics", "results")),
    apis.READ_SHARE_GROUP_STATE_SUMMARY: Row("read_share_group_state_summary", _NODE, _INTERNAL, Quota.EXEMPT,
        split=Split("topics", "results")),
}
# fmt: on


def find_row(key: int, listener: int) -> Row | None:
    """Return an API's row for a listener type (`apis.BROKER` or `apis.CONTROLLER`), or None if it is not served."""
    row = ROWS.get(key)
    if row is None or not APIS[key].listeners & listener:
        return None
    return row.on_controller or row if listener == apis.CONTROLLER else row


def served_apis(listener: int) -> list[Api]:
    """Return the APIs served on a listener type, sorted by key."""
    return [APIS[key] for key in sorted(ROWS) if find_row(key, listener) is not None]
