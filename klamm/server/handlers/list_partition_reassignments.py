"""ListPartitionReassignments v0 (KIP-455): list the reassignments that are in progress."""

from __future__ import annotations

from klamm.server.handlers.controller_request import handle

__all__ = ["handle"]
