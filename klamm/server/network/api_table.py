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
"""The maximum size of a request that is decoded in one step. Decoding a larger request yields to the event loop."""


class Responder(Enum):
    """Who responds to a request."""

    NODE = auto()
    """The node that receives the request responds to it."""
    CONTROLLER = auto()
    """The active controller responds. Brokers forward the request to it."""
    QUORUM = auto()
    """Any replica of the metadata log responds, and may redirect the sender to the quorum leader."""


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


class ApiRow(NamedTuple):
    """How one API is served."""

    handler: str
    """The name of the handler's module in `server/handlers`."""
    responder: Responder
    access: Access
    quota: Quota = Quota.REQUEST
    is_pipelined: bool = False
    """Whether a request may start while earlier requests of this API still await their response.

    The requests still take effect in order.
    """
    split: Split | None = None
    has_short_responses: bool = False
    """Whether responses are no larger than their requests, apart from records."""
    on_controller: ApiRow | None = None
    """The table row to use for this API on controller listeners, or None if this row applies there too."""


_NODE, _CONTROLLER, _QUORUM = Responder
_READ, _DELETE, _ALTER, _DESCRIBE = Operation.READ, Operation.DELETE, Operation.ALTER, Operation.DESCRIBE
_CREATE, _CLUSTER = Operation.CREATE, ResourceType.CLUSTER
_INTERNAL: Final = on_cluster(Operation.CLUSTER_ACTION)

# fmt: off
ROWS: Final[dict[int, ApiRow]] = {
    apis.PRODUCE: ApiRow("produce", _NODE, rules.PRODUCE, Quota.PRODUCE, is_pipelined=True, has_short_responses=True),
    apis.FETCH: ApiRow("fetch", _NODE, rules.FETCH, Quota.FETCH, has_short_responses=True,
        on_controller=ApiRow("quorum_request", _QUORUM, _INTERNAL, Quota.EXEMPT, has_short_responses=True)),
    apis.LIST_OFFSETS: ApiRow("list_offsets", _NODE, on_topics(_DESCRIBE)),
    apis.METADATA: ApiRow("metadata", _NODE, rules.METADATA),
    apis.OFFSET_COMMIT: ApiRow("offset_commit", _NODE, rules.OFFSET_COMMIT, has_short_responses=True),
    apis.OFFSET_FETCH: ApiRow("offset_fetch", _NODE, rules.OFFSET_FETCH, split=Split("groups", "groups", since=8)),
    apis.FIND_COORDINATOR: ApiRow("find_coordinator", _NODE, rules.FIND_COORDINATOR,
        split=Split("coordinator_keys", "coordinators", since=4)),
    apis.JOIN_GROUP: ApiRow("join_group", _NODE, on_group(_READ)),
    apis.HEARTBEAT: ApiRow("heartbeat", _NODE, on_group(_READ), has_short_responses=True),
    apis.LEAVE_GROUP: ApiRow("leave_group", _NODE, on_group(_READ), split=Split("members", "members", since=3)),
    apis.SYNC_GROUP: ApiRow("sync_group", _NODE, on_group(_READ), has_short_responses=True),
    apis.DESCRIBE_GROUPS: ApiRow("describe_groups", _NODE, on_group(_DESCRIBE, "groups"),
        split=Split("groups", "groups")),
    apis.LIST_GROUPS: ApiRow("list_groups", _NODE, rules.LIST_GROUPS),
    apis.SASL_HANDSHAKE: ApiRow("sasl_handshake", _NODE, NO_CHECK),
    apis.API_VERSIONS: ApiRow("api_versions", _NODE, NO_CHECK),
    apis.CREATE_TOPICS: ApiRow("create_topics", _CONTROLLER, rules.CREATE_TOPICS, Quota.CONTROLLER_MUTATION),
    apis.DELETE_TOPICS: ApiRow("delete_topics", _CONTROLLER, rules.DELETE_TOPICS, Quota.CONTROLLER_MUTATION),
    apis.DELETE_RECORDS: ApiRow("delete_records", _NODE, on_topics(_DELETE)),
    apis.INIT_PRODUCER_ID: ApiRow("init_producer_id", _NODE, rules.INIT_PRODUCER_ID, has_short_responses=True),
    apis.ADD_PARTITIONS_TO_TXN: ApiRow("add_partitions_to_txn", _NODE, rules.ADD_PARTITIONS_TO_TXN,
        split=Split("transactions", "results_by_transaction", since=4)),
    apis.ADD_OFFSETS_TO_TXN: ApiRow("add_offsets_to_txn", _NODE, rules.ADD_OFFSETS_TO_TXN, has_short_responses=True),
    apis.END_TXN: ApiRow("end_txn", _NODE, rules.END_TXN, has_short_responses=True),
    apis.OFFSET_FOR_LEADER_EPOCH: ApiRow("offset_for_leader_epoch", _NODE,
        on_topics(_DESCRIBE, instead=(Operation.CLUSTER_ACTION, _CLUSTER))),
    apis.WRITE_TXN_MARKERS: ApiRow("write_txn_markers", _NODE,
        on_cluster(Operation.CLUSTER_ACTION, instead=(_ALTER, _CLUSTER)), Quota.EXEMPT),
    apis.TXN_OFFSET_COMMIT: ApiRow("txn_offset_commit", _NODE, rules.TXN_OFFSET_COMMIT, has_short_responses=True),
    apis.DESCRIBE_ACLS: ApiRow("describe_acls", _NODE, on_cluster(_DESCRIBE)),
    apis.CREATE_ACLS: ApiRow("create_acls", _CONTROLLER, on_cluster(_ALTER)),
    apis.DELETE_ACLS: ApiRow("delete_acls", _CONTROLLER, on_cluster(_ALTER)),
    apis.DESCRIBE_CONFIGS: ApiRow("describe_configs", _NODE, on_configs(Operation.DESCRIBE_CONFIGS)),
    apis.ALTER_CONFIGS: ApiRow("alter_configs", _NODE, on_configs(Operation.ALTER_CONFIGS),
        on_controller=ApiRow("controller_request", _CONTROLLER, on_configs(Operation.ALTER_CONFIGS))),
    apis.ALTER_REPLICA_LOG_DIRS: ApiRow("alter_replica_log_dirs", _NODE, on_cluster(_ALTER)),
    apis.DESCRIBE_LOG_DIRS: ApiRow("describe_log_dirs", _NODE, on_cluster(_DESCRIBE)),
    apis.SASL_AUTHENTICATE: ApiRow("sasl_authenticate", _NODE, NO_CHECK),
    apis.CREATE_PARTITIONS: ApiRow("create_partitions", _CONTROLLER, on_topics(_ALTER), Quota.CONTROLLER_MUTATION),
    apis.CREATE_DELEGATION_TOKEN: ApiRow("create_delegation_token", _CONTROLLER, NO_CHECK),
    apis.RENEW_DELEGATION_TOKEN: ApiRow("renew_delegation_token", _CONTROLLER, NO_CHECK),
    apis.EXPIRE_DELEGATION_TOKEN: ApiRow("expire_delegation_token", _CONTROLLER, NO_CHECK),
    apis.DESCRIBE_DELEGATION_TOKEN: ApiRow("describe_delegation_token", _NODE, NO_CHECK),
    apis.DELETE_GROUPS: ApiRow("delete_groups", _NODE, on_group(_DELETE, "groups_names"),
        split=Split("groups_names", "results", is_distinct=True)),
    apis.ELECT_LEADERS: ApiRow("elect_leaders", _CONTROLLER, on_cluster(_ALTER)),
    apis.INCREMENTAL_ALTER_CONFIGS: ApiRow("incremental_alter_configs", _NODE, on_configs(Operation.ALTER_CONFIGS),
        on_controller=ApiRow("controller_request", _CONTROLLER, on_configs(Operation.ALTER_CONFIGS))),
    apis.ALTER_PARTITION_REASSIGNMENTS: ApiRow("alter_partition_reassignments", _CONTROLLER, on_cluster(_ALTER)),
    apis.LIST_PARTITION_REASSIGNMENTS: ApiRow("list_partition_reassignments", _CONTROLLER, on_cluster(_DESCRIBE)),
    apis.OFFSET_DELETE: ApiRow("offset_delete", _NODE, rules.OFFSET_DELETE, split=Split("topics", "topics")),
    apis.DESCRIBE_CLIENT_QUOTAS: ApiRow("describe_client_quotas", _NODE, on_cluster(Operation.DESCRIBE_CONFIGS)),
    apis.ALTER_CLIENT_QUOTAS: ApiRow("alter_client_quotas", _CONTROLLER, on_cluster(Operation.ALTER_CONFIGS)),
    apis.DESCRIBE_USER_SCRAM_CREDENTIALS: ApiRow("describe_user_scram_credentials", _NODE, on_cluster(_DESCRIBE)),
    apis.ALTER_USER_SCRAM_CREDENTIALS: ApiRow("controller_request", _CONTROLLER, on_cluster(_ALTER)),
    apis.VOTE: ApiRow("quorum_request", _QUORUM, _INTERNAL, Quota.EXEMPT),
    apis.BEGIN_QUORUM_EPOCH: ApiRow("quorum_request", _QUORUM, _INTERNAL, Quota.EXEMPT),
    apis.END_QUORUM_EPOCH: ApiRow("quorum_request", _QUORUM, _INTERNAL, Quota.EXEMPT),
    apis.DESCRIBE_QUORUM: ApiRow("describe_quorum", _CONTROLLER, on_cluster(_DESCRIBE)),
    apis.ALTER_PARTITION: ApiRow("controller_request", _CONTROLLER, _INTERNAL, Quota.EXEMPT),
    apis.UPDATE_FEATURES: ApiRow("update_features", _CONTROLLER, on_cluster(_ALTER)),
    apis.ENVELOPE: ApiRow("envelope", _CONTROLLER, _INTERNAL, Quota.EXEMPT),
    apis.FETCH_SNAPSHOT: ApiRow("quorum_request", _QUORUM, _INTERNAL, Quota.EXEMPT),
    apis.DESCRIBE_CLUSTER: ApiRow("describe_cluster", _NODE, NO_CHECK,
        on_controller=ApiRow("describe_cluster", _NODE, on_cluster(_ALTER))),
    apis.DESCRIBE_PRODUCERS: ApiRow("describe_producers", _NODE, on_topics(_READ)),
    apis.DESCRIBE_TRANSACTIONS: ApiRow("describe_transactions", _NODE, rules.DESCRIBE_TRANSACTIONS,
        split=Split("transactional_ids", "transaction_states")),
    apis.LIST_TRANSACTIONS: ApiRow("list_transactions", _NODE, rules.LIST_TRANSACTIONS),
    apis.BROKER_REGISTRATION: ApiRow("controller_request", _CONTROLLER, _INTERNAL, Quota.EXEMPT),
    apis.BROKER_HEARTBEAT: ApiRow("controller_request", _CONTROLLER, _INTERNAL, Quota.EXEMPT),
    apis.UNREGISTER_BROKER: ApiRow("unregister_broker", _CONTROLLER, on_cluster(_ALTER)),
    apis.UNREGISTER_CONTROLLER: ApiRow("unregister_controller", _CONTROLLER, on_cluster(_ALTER)),
    apis.ALLOCATE_PRODUCER_IDS: ApiRow("controller_request", _CONTROLLER, _INTERNAL, Quota.EXEMPT),
    apis.CONTROLLER_REGISTRATION: ApiRow("controller_request", _CONTROLLER, _INTERNAL, Quota.EXEMPT),
    apis.ASSIGN_REPLICAS_TO_DIRS: ApiRow("controller_request", _CONTROLLER, _INTERNAL, Quota.EXEMPT),
    apis.CONSUMER_GROUP_HEARTBEAT: ApiRow("consumer_group_heartbeat", _NODE, rules.CONSUMER_GROUP_HEARTBEAT),
    apis.CONSUMER_GROUP_DESCRIBE: ApiRow("consumer_group_describe", _NODE, on_group(_DESCRIBE, "group_ids"),
        split=Split("group_ids", "groups")),
    apis.SHARE_GROUP_HEARTBEAT: ApiRow("share_group_heartbeat", _NODE, rules.CONSUMER_GROUP_HEARTBEAT),
    apis.SHARE_GROUP_DESCRIBE: ApiRow("share_group_describe", _NODE, on_group(_DESCRIBE, "group_ids"),
        split=Split("group_ids", "groups")),
    apis.STREAMS_GROUP_HEARTBEAT: ApiRow("streams_group_heartbeat", _NODE, on_group(_READ)),
    apis.STREAMS_GROUP_DESCRIBE: ApiRow("streams_group_describe", _NODE, on_group(_DESCRIBE, "group_ids"),
        split=Split("group_ids", "groups")),
    apis.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE: ApiRow("streams_group_topology_description_update", _NODE,
        on_group(_READ)),
    apis.DESCRIBE_SHARE_GROUP_OFFSETS: ApiRow("describe_share_group_offsets", _NODE, rules.DESCRIBE_SHARE_GROUP_OFFSETS,
        split=Split("groups", "groups")),
    apis.ALTER_SHARE_GROUP_OFFSETS: ApiRow("alter_share_group_offsets", _NODE, (*on_group(_READ), *on_topics(_READ))),
    apis.DELETE_SHARE_GROUP_OFFSETS: ApiRow("delete_share_group_offsets", _NODE, rules.OFFSET_DELETE),
    apis.LIST_CONFIG_RESOURCES: ApiRow("list_config_resources", _NODE, on_cluster(Operation.DESCRIBE_CONFIGS)),
    apis.DESCRIBE_TOPIC_PARTITIONS: ApiRow("describe_topic_partitions", _NODE, on_topics(_DESCRIBE, listed="topics")),
    apis.ADD_RAFT_VOTER: ApiRow("quorum_request", _CONTROLLER, on_cluster(_ALTER)),
    apis.REMOVE_RAFT_VOTER: ApiRow("quorum_request", _CONTROLLER, on_cluster(_ALTER)),
    apis.UPDATE_RAFT_VOTER: ApiRow("quorum_request", _QUORUM, _INTERNAL, Quota.EXEMPT),
    apis.SHARE_FETCH: ApiRow("share_fetch", _NODE, rules.SHARE_FETCH, Quota.FETCH),
    apis.SHARE_ACKNOWLEDGE: ApiRow("share_acknowledge", _NODE, rules.SHARE_FETCH),
    apis.INITIALIZE_SHARE_GROUP_STATE: ApiRow("initialize_share_group_state", _NODE, _INTERNAL, Quota.EXEMPT,
        split=Split("topics", "results")),
    apis.READ_SHARE_GROUP_STATE: ApiRow("read_share_group_state", _NODE, _INTERNAL, Quota.EXEMPT,
        split=Split("topics", "results")),
    apis.WRITE_SHARE_GROUP_STATE: ApiRow("write_share_group_state", _NODE, _INTERNAL, Quota.EXEMPT,
        split=Split("topics", "results")),
    apis.DELETE_SHARE_GROUP_STATE: ApiRow("delete_share_group_state", _NODE, _INTERNAL, Quota.EXEMPT,
        split=Split("topics", "results")),
    apis.READ_SHARE_GROUP_STATE_SUMMARY: ApiRow("read_share_group_state_summary", _NODE, _INTERNAL, Quota.EXEMPT,
        split=Split("topics", "results")),
}
# fmt: on


def find_row(key: int, listener: int) -> ApiRow | None:
    """Return an API's row for a listener type (`apis.BROKER` or `apis.CONTROLLER`), or None if it is not served."""
    row = ROWS.get(key)
    if row is None or not APIS[key].listeners & listener:
        return None
    return row.on_controller or row if listener == apis.CONTROLLER else row


def served_apis(listener: int) -> list[Api]:
    """Return the APIs served on a listener type, sorted by key."""
    return [APIS[key] for key in sorted(ROWS) if find_row(key, listener) is not None]
