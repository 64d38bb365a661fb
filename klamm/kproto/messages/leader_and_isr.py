"""LeaderAndIsr (API 4): an obsolete API of ZooKeeper mode. Only its API key remains."""

from __future__ import annotations

from klamm.kproto.schema import Message


class LeaderAndIsrRequest(Message, key=4, versions="none"):
    """An obsolete request without supported versions. Before KRaft, the controller sent it to brokers."""


class LeaderAndIsrResponse(Message, key=4, versions="none"):
    """An obsolete response without supported versions."""
