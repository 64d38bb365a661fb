"""Forwarded requests: the broker tries another controller if this one does not lead the quorum."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any, cast

import pytest

from klamm.kproto import apis, errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.state_files import DefaultPrincipalData
from klamm.kproto.messages.describe_quorum import DescribeQuorumRequest, DescribeQuorumResponse
from klamm.kproto.messages.envelope import EnvelopeRequest
from klamm.kproto.messages.header import RequestHeader
from klamm.kproto.request import RequestContext
from klamm.server.handlers import envelope
from klamm.server.network.policies import Policies
from klamm.server.network.request_counts import RequestCounts
from klamm.server.security.permissions import Operation

Topic = DescribeQuorumResponse.TopicData


def forwarded(user: str = "ANONYMOUS") -> EnvelopeRequest:
    asked = DescribeQuorumRequest.TopicData
    quorum = asked(topic_name="__cluster_metadata", partitions=[asked.PartitionData(partition_index=0)])
    header = RequestHeader(
        request_api_key=apis.DESCRIBE_QUORUM, request_api_version=2, correlation_id=1, client_id="me"
    )
    principal = DefaultPrincipalData(type="User", name=user, token_authenticated=False)
    return EnvelopeRequest(
        request_data=header.encode(2) + DescribeQuorumRequest(topics=[quorum]).encode(2),
        request_principal=b"\0\0" + principal.encode(0),
        client_host_address=b"\x7f\0\0\1",
    )


def controller(code: int) -> Any:
    """Return a fake controller whose DescribeQuorum response has this partition error."""
    partition = Topic.PartitionData(
        partition_index=0, error_code=code, leader_id=0, leader_epoch=0, high_watermark=0, current_voters=[],
        observers=[],
    )  # fmt: skip
    topics = [Topic(topic_name="__cluster_metadata", partitions=[partition])]
    return SimpleNamespace(
        policies=None,
        request_counts=RequestCounts(),
        metadata=SimpleNamespace(
            describe_quorum=lambda _: DescribeQuorumResponse(error_code=0, topics=topics, nodes=[])
        ),
    )


def result(work: Any) -> Any:
    """Return the result of a handler that does not wait."""
    while True:
        try:
            assert next(work) is None
        except StopIteration as done:
            return done.value


def test_a_node_that_does_not_lead_the_quorum_returns_not_controller() -> None:
    context = RequestContext(apis.ENVELOPE, 0, "1", "127.0.0.1", "CONTROLLER", 1)
    with pytest.raises(KafkaError) as refused:
        result(envelope.handle(controller(errors.NOT_LEADER_OR_FOLLOWER), context, forwarded()))
    assert refused.value.code == errors.NOT_CONTROLLER
    for code in (errors.NONE, errors.UNKNOWN_TOPIC_OR_PARTITION):
        assert result(envelope.handle(controller(code), context, forwarded())).error_code == errors.NONE


def test_the_client_is_authorized_and_not_the_broker() -> None:
    class Authorizer:
        def refused(self, context: RequestContext, operation: Operation, resources: Any) -> Any:
            return resources if context.principal == "User:mallory" else ()

    node = controller(errors.NONE)
    node.policies = Policies(authorizer=cast("Any", Authorizer()))
    context = RequestContext(apis.ENVELOPE, 0, "1", "127.0.0.1", "CONTROLLER", 1)
    codes = {}
    for user in ("alice", "mallory"):
        data = result(envelope.handle(node, context, forwarded(user))).response_data
        codes[user] = DescribeQuorumResponse.decode(data[5:], 2).error_code
    assert codes == {"alice": errors.NONE, "mallory": errors.CLUSTER_AUTHORIZATION_FAILED}
