"""ControlledShutdown (API 7): removed with ZooKeeper; only the key remains. Brokers now use heartbeats."""

from __future__ import annotations

from klamm.kproto.schema import Message


class ControlledShutdownRequest(Message, key=7, versions="none"):
    """An obsolete request without supported versions. Before KRaft, brokers sent it to the controller."""


class ControlledShutdownResponse(Message, key=7, versions="none"):
    """An obsolete response without supported versions."""
