"""CreateTopics v2-7. v4 accepts -1 for default counts (KIP-464), v5 returns configs (KIP-525), v7 ids (KIP-516)."""

from __future__ import annotations

from klamm.server.handlers.controller_request import handle

__all__ = ["handle"]
