"""The authorization rules of APIs that need several permissions, as in Kafka."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.server.security.access import Access, AccessCheck, on_group, on_topics
from klamm.server.security.permissions import Authorizer, Operation, Resource, ResourceType

if TYPE_CHECKING:
    from klamm.kproto.request import RequestContext
    from klamm.server.broker import Broker

_CLUSTER: Final = ResourceType.CLUSTER
_GROUP: Final = ResourceType.GROUP
_TOPIC: Final = ResourceType.TOPIC
_TRANSACTIONAL_ID: Final = ResourceType.TRANSACTIONAL_ID
_ALL_VERSIONS: Final = range(1 << 15)
_METADATA_WITHOUT_IDS: Final = range(12)
"""The versions in which any topic id makes a Metadata request invalid, though 10 and 11 have the field."""


def _is_from_follower(broker: Broker, fetch: Any) -> bool:
    return bool(fetch.replica_id >= 0 or fetch.replica_state.replica_id >= 0)


def _is_from_consumer(broker: Broker, fetch: Any) -> bool:
    return not _is_from_follower(broker, fetch)


def _without_session(fetch: Any) -> None:
    """Turn a fetch that has denied or unknown topics into a sessionless fetch, in which the client lists them all.

    A fetch session would drop the denied topics, and would never read them again even if access is granted later.
    """
    if fetch.session_epoch > 0:
        raise KafkaError(errors.FETCH_SESSION_ID_NOT_FOUND)
    fetch.session_epoch = -1


def _refuse_subscription(heartbeat: Any) -> None:
    """Deny the whole subscription, so that a member never silently reads only some of its topics."""
    raise KafkaError(errors.TOPIC_AUTHORIZATION_FAILED)


def _creates_topics(broker: Broker, metadata: Any) -> bool:
    return bool(metadata.allow_auto_topic_creation and broker.topics.auto_create)


def _is_idempotent_only(broker: Broker, init_producer_id: Any) -> bool:
    return init_producer_id.transactional_id is None


def _is_for_group(broker: Broker, find_coordinator: Any) -> bool:
    return bool(find_coordinator.key_type == 0)


def _is_for_transaction(broker: Broker, find_coordinator: Any) -> bool:
    return bool(find_coordinator.key_type == 1)


def _is_for_share_state(broker: Broker, find_coordinator: Any) -> bool:
    return bool(find_coordinator.key_type == 2)


def _is_from_broker(broker: Broker, add_partitions: Any) -> bool:
    return bool(add_partitions.transactions)


def _adds_nothing(add_partitions: Any) -> None:
    """Clear the transactional id, so that the handler adds no partitions and responds with OPERATION_NOT_ATTEMPTED."""
    add_partitions.v3_and_below_transactional_id = None


def _hide_new_settings(authorizer: Authorizer, context: RequestContext, response: Any) -> None:
    """Hide the configs of newly created topics from a client that lacks DescribeConfigs on them."""
    created = [row for row in response.topics if not row.error_code]
    topics = {Resource(_TOPIC, row.name) for row in created}
    refused = authorizer.refused(context, Operation.DESCRIBE_CONFIGS, topics) if topics else ()
    for row in created:
        if Resource(_TOPIC, row.name) in refused:
            row.topic_config_error_code = errors.TOPIC_AUTHORIZATION_FAILED
            row.num_partitions = row.replication_factor = -1
            row.configs = []


PRODUCE: Final[Access] = (
    AccessCheck(Operation.WRITE, _TRANSACTIONAL_ID, "transactional_id"),
    *on_topics(Operation.WRITE, "topic_data"),
)
FETCH: Final[Access] = (
    AccessCheck(Operation.CLUSTER_ACTION, _CLUSTER, when=_is_from_follower),
    AccessCheck(Operation.READ, _TOPIC, "topics", when=_is_from_consumer, on_refusal=_without_session),
)
SHARE_FETCH: Final[Access] = (
    *on_group(Operation.READ),
    AccessCheck(Operation.READ, _TOPIC, "topics", passes_unknown_ids=_ALL_VERSIONS),  # the session must keep them
)
METADATA: Final[Access] = (
    AccessCheck(Operation.DESCRIBE, _TOPIC, "topics", listed="topics", passes_unknown_ids=_METADATA_WITHOUT_IDS),
    AccessCheck(
        Operation.CREATE,
        _TOPIC,
        "topics",
        instead=(Operation.CREATE, _CLUSTER),
        when=_creates_topics,
        is_for_new=True,
        passes_unknown_ids=_METADATA_WITHOUT_IDS,
    ),
)
OFFSET_COMMIT: Final[Access] = (*on_group(Operation.READ), *on_topics(Operation.READ))
TXN_OFFSET_COMMIT: Final[Access] = (
    AccessCheck(Operation.WRITE, _TRANSACTIONAL_ID, "transactional_id"),
    *OFFSET_COMMIT,
)
OFFSET_DELETE: Final[Access] = (*on_group(Operation.DELETE), *on_topics(Operation.READ))
OFFSET_FETCH: Final[Access] = (
    *on_group(Operation.DESCRIBE),
    *on_group(Operation.DESCRIBE, "groups"),
    *on_topics(Operation.DESCRIBE, listed="topics"),
    *on_topics(Operation.DESCRIBE, "groups.topics", listed="groups.topics"),
)
DESCRIBE_SHARE_GROUP_OFFSETS: Final[Access] = (
    *on_group(Operation.DESCRIBE, "groups"),
    *on_topics(Operation.DESCRIBE, "groups.topics", listed="groups.topics"),
)
CONSUMER_GROUP_HEARTBEAT: Final[Access] = (
    *on_group(Operation.READ),
    AccessCheck(Operation.DESCRIBE, _TOPIC, "subscribed_topic_names", on_refusal=_refuse_subscription),
)
FIND_COORDINATOR: Final[Access] = (
    AccessCheck(Operation.DESCRIBE, _GROUP, "key", when=_is_for_group),
    AccessCheck(Operation.DESCRIBE, _GROUP, "coordinator_keys", when=_is_for_group),
    AccessCheck(Operation.DESCRIBE, _TRANSACTIONAL_ID, "key", when=_is_for_transaction),
    AccessCheck(Operation.DESCRIBE, _TRANSACTIONAL_ID, "coordinator_keys", when=_is_for_transaction),
    AccessCheck(Operation.CLUSTER_ACTION, _CLUSTER, when=_is_for_share_state),
)
INIT_PRODUCER_ID: Final[Access] = (
    AccessCheck(Operation.WRITE, _TRANSACTIONAL_ID, "transactional_id"),
    AccessCheck(Operation.IDEMPOTENT_WRITE, _CLUSTER, instead=(Operation.WRITE, _TOPIC), when=_is_idempotent_only),
)
DELETE_TOPICS: Final[Access] = (
    *on_topics(Operation.DELETE, instead=(Operation.DELETE, _CLUSTER)),
    *on_topics(Operation.DELETE, "topic_names", instead=(Operation.DELETE, _CLUSTER)),
)
LIST_GROUPS: Final[Access] = (
    AccessCheck(Operation.DESCRIBE, _GROUP, listed="groups", instead=(Operation.DESCRIBE, _CLUSTER)),
)
ADD_PARTITIONS_TO_TXN: Final[Access] = (
    AccessCheck(Operation.CLUSTER_ACTION, _CLUSTER, when=_is_from_broker),
    AccessCheck(Operation.WRITE, _TRANSACTIONAL_ID, "v3_and_below_transactional_id"),
    AccessCheck(Operation.WRITE, _TOPIC, "v3_and_below_topics", on_refusal=_adds_nothing),
)
ADD_OFFSETS_TO_TXN: Final[Access] = (
    AccessCheck(Operation.WRITE, _TRANSACTIONAL_ID, "transactional_id"),
    *on_group(Operation.READ),
)
END_TXN: Final[Access] = (AccessCheck(Operation.WRITE, _TRANSACTIONAL_ID, "transactional_id"),)
DESCRIBE_TRANSACTIONS: Final[Access] = (AccessCheck(Operation.DESCRIBE, _TRANSACTIONAL_ID, "transactional_ids"),)
LIST_TRANSACTIONS: Final[Access] = (AccessCheck(Operation.DESCRIBE, _TRANSACTIONAL_ID, listed="transaction_states"),)
CREATE_TOPICS: Final[Access] = (
    AccessCheck(Operation.CREATE, _TOPIC, "topics", instead=(Operation.CREATE, _CLUSTER), hide=_hide_new_settings),
)
