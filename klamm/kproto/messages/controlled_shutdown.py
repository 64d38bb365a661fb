"""ControlledShutdown (API 7): an obsolete API of ZooKeeper mode. Only its API key remains.

In KRaft mode, brokers request a controlled shutdown with BrokerHeartbeat.
"""

from __future__ import annotations

from klamm.kproto.schema import Message


class ControlledShutdownRequest(Message, key=7, versions="none"):
    """An obsolete request without supported versions. Before KRaft, brokers sent it to the controller."""


class ControlledShutdownResponse(Message, key=7, versions="none"):
    """An obsolete response without supported versions."""
