"""ShareFetch v1-2 (KIP-932): acquire records for a share group member, and acknowledge earlier ones.

v2 adds a strict limit on the number of records (KIP-1206), and can renew locks (KIP-1222).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.share_fetch import ShareFetchRequest, ShareFetchResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply, gather
from klamm.server.broker import Broker
from klamm.server.security.permissions import Operation, authorizer_of
from klamm.server.security.topic_access import denied_topics
from klamm.server.shares.acknowledgements import Acknowledged, acknowledge
from klamm.server.shares.share_checks import checked_member, name_leaders
from klamm.server.shares.share_partition import Fetched
from klamm.server.shares.share_sessions import ENDS, OPENS, ConnectionKey, PartitionId, ShareSession
from klamm.server.shares.waiting_share_fetch import Results, WaitingShareFetch

Topic = ShareFetchResponse.ShareFetchableTopicResponse
Data = Topic.PartitionData

_ACQUIRE_MODES: Final = (0, 1)
_NONE: Final = Acknowledged(errors.NONE)


def handle(
    broker: Broker, context: RequestContext, request: ShareFetchRequest
) -> ShareFetchResponse | Reply[ShareFetchResponse]:
    member, shares, epoch = checked_member(broker, request), broker.shares, request.share_session_epoch
    _check(request)
    if epoch == OPENS:
        session = shares.sessions.open(member, ConnectionKey(context.listener_name, context.connection_id))
    else:
        session = shares.sessions.continued(member, epoch)
    acknowledged = acknowledge(shares, member, request)
    codes = gather(list(acknowledged.values()))
    is_fetch = epoch != ENDS and request.max_records != 0
    response: Reply[ShareFetchResponse] = Reply()

    def respond(fetched: Results) -> None:
        def finish(outcomes: list[Acknowledged] | Exception) -> None:
            if isinstance(outcomes, Exception):
                response.resolve(outcomes)
                return
            by_partition = dict(zip(acknowledged, outcomes, strict=True))
            new = _new(session) if is_fetch else ()
            response.resolve(_response(broker, context, session, fetched, by_partition, new))

        if isinstance(codes, Reply):
            codes.then(finish)
        else:
            finish(codes)

    if epoch != ENDS:
        session.update(request)
    if is_fetch:
        refused = _remove_refused(broker, context, session)
        request.max_wait_ms = min(request.max_wait_ms, broker.fetch_max_wait_ms)
        WaitingShareFetch(
            shares, session, request, broker.fetch_max_bytes, broker.clock,
            lambda fetched: respond({**fetched, **refused}), context.long_poll, _unknown(broker, session),
        )  # fmt: skip
    else:
        respond({})
    return shares.release_after(response, session) if epoch == ENDS else response


def _remove_refused(broker: Broker, context: RequestContext, session: ShareSession) -> dict[PartitionId, KafkaError]:
    """Remove partitions from the session that the client is no longer authorized to read, and return their errors."""
    if authorizer_of(broker) is None:
        return {}
    by_id = broker.metadata.image.topics.by_id
    names = {topic_id: by_id[topic_id].name for topic_id, _ in session.partitions if topic_id in by_id}
    refused = set(denied_topics(broker, context, Operation.READ, list(names.values())))
    denied = [(topic_id, index) for topic_id, index in session.partitions if names.get(topic_id) in refused]
    for key in denied:
        del session.partitions[key]
    return dict.fromkeys(denied, KafkaError(errors.TOPIC_AUTHORIZATION_FAILED))


def _unknown(broker: Broker, session: ShareSession) -> dict[PartitionId, KafkaError]:
    """Return the errors of the partitions that cannot be authorized, such as the replicas of a topic just deleted."""
    if authorizer_of(broker) is None:
        return {}
    by_id = broker.metadata.image.topics.by_id
    unknown = [(topic_id, index) for topic_id, index in session.partitions if topic_id not in by_id]
    return {key: KafkaError(errors.UNKNOWN_TOPIC_ID) for key in unknown}


def _check(request: ShareFetchRequest) -> None:
    if request.share_acquire_mode not in _ACQUIRE_MODES:
        raise KafkaError(errors.UNKNOWN_SERVER_ERROR, f"share acquire mode {request.share_acquire_mode} is unknown")
    has_acknowledgements = any(p.acknowledgement_batches for topic in request.topics for p in topic.partitions)
    if request.share_session_epoch == OPENS and has_acknowledgements:
        raise KafkaError(errors.INVALID_REQUEST, "the first request of a share session cannot acknowledge records")
    if request.is_renew_ack and (
        request.max_wait_ms or request.min_bytes or request.max_bytes or request.max_records or request.batch_size
    ):
        raise KafkaError(errors.INVALID_REQUEST, "a request that renews locks cannot fetch: its limits must be 0")


def _response(
    broker: Broker,
    context: RequestContext,
    session: ShareSession,
    fetched: Results,
    acknowledged: Mapping[PartitionId, Acknowledged],
    new: Iterable[PartitionId],
) -> ShareFetchResponse:
    rows: dict[PartitionId, Data] = {}
    for key in dict.fromkeys((*fetched, *acknowledged, *new)):
        _, index = key
        rows[key] = _row(index, fetched.get(key), acknowledged.get(key, _NONE))
    topics: dict[bytes, Topic] = {}
    for (topic_id, _), row in rows.items():
        topics.setdefault(topic_id, Topic(topic_id=topic_id, partitions=[])).partitions.append(row)
    return ShareFetchResponse(
        error_code=errors.NONE,
        acquisition_lock_timeout_ms=broker.shares.settings(session.member.group_id).record_lock_duration_ms,
        responses=list(topics.values()),
        node_endpoints=name_leaders(
            broker,
            context,
            [(topic_id, row) for (topic_id, _), row in rows.items()],
            lambda row: (row.error_code, row.acknowledge_error_code),
            ShareFetchResponse.NodeEndpoint,
        ),
    )


def _new(session: ShareSession) -> list[PartitionId]:
    """Return the session's partitions that have not appeared in any response yet, and mark them as sent."""
    new = [key for key, is_new in session.partitions.items() if is_new]
    session.partitions.update(dict.fromkeys(new, False))
    return new


def _row(index: int, fetched: Fetched | KafkaError | None, acknowledged: Acknowledged) -> Data:
    row = Data(
        partition_index=index,
        error_code=errors.NONE,
        acknowledge_error_code=acknowledged.code,
        acknowledge_error_message=acknowledged.message,
        current_leader=Data.LeaderIdAndEpoch(leader_id=0, leader_epoch=0),
        records=b"",
        acquired_records=[],
    )
    if isinstance(fetched, KafkaError):
        row.error_code = fetched.code  # Kafka sends no message
    elif fetched is not None:
        row.records = fetched.records
        row.acquired_records = [
            Data.AcquiredRecords(
                first_offset=acquired.first, last_offset=acquired.last, delivery_count=acquired.delivery_count
            )
            for acquired in fetched.acquired
        ]
    return row
