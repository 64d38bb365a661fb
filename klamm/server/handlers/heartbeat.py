"""Heartbeat v0-4: keep the session of a classic group's member alive. v3 adds static members (KIP-345)."""

from __future__ import annotations

from klamm.kproto.messages.heartbeat import HeartbeatRequest, HeartbeatResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply
from klamm.server.broker import Broker


def handle(
    broker: Broker, context: RequestContext, request: HeartbeatRequest
) -> HeartbeatResponse | Reply[HeartbeatResponse]:
    return broker.groups.heartbeat(request)
