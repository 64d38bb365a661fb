"""ShareAcknowledge v1-2 (KIP-932): acknowledge records or close the share session. v2 can renew locks (KIP-1222)."""

from __future__ import annotations

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.share_acknowledge import ShareAcknowledgeRequest, ShareAcknowledgeResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply, gather, mapped
from klamm.server.broker import Broker
from klamm.server.shares.acknowledgements import Acknowledged, acknowledge
from klamm.server.shares.share_checks import checked_member, name_leaders
from klamm.server.shares.share_sessions import ENDS, OPENS

Topic = ShareAcknowledgeResponse.ShareAcknowledgeTopicResponse


def handle(
    broker: Broker, context: RequestContext, request: ShareAcknowledgeRequest
) -> ShareAcknowledgeResponse | Reply[ShareAcknowledgeResponse]:
    member, shares, epoch = checked_member(broker, request), broker.shares, request.share_session_epoch
    if epoch == OPENS:
        raise KafkaError(errors.INVALID_SHARE_SESSION_EPOCH, "ShareFetch opens a share session")
    session = shares.sessions.continued(member, epoch)
    results = acknowledge(shares, member, request)

    def response(outcomes: list[Acknowledged]) -> ShareAcknowledgeResponse:
        topics: dict[bytes, Topic] = {}
        for (topic_id, index), result in zip(results, outcomes, strict=True):
            row = Topic.PartitionData(
                partition_index=index,
                error_code=result.code,
                error_message=result.message,
                current_leader=Topic.PartitionData.LeaderIdAndEpoch(leader_id=0, leader_epoch=0),
            )
            topics.setdefault(topic_id, Topic(topic_id=topic_id, partitions=[])).partitions.append(row)
        rows = [(topic_id, row) for topic_id, topic in topics.items() for row in topic.partitions]
        return ShareAcknowledgeResponse(
            error_code=errors.NONE,
            acquisition_lock_timeout_ms=shares.settings(member.group_id).record_lock_duration_ms,
            responses=list(topics.values()),
            node_endpoints=name_leaders(
                broker, context, rows, lambda row: [row.error_code], ShareAcknowledgeResponse.NodeEndpoint
            ),
        )

    responded = mapped(gather(list(results.values())), response)
    if epoch != ENDS:
        return responded
    return shares.release_after(responded, session)
