"""CreateTopics v2-7: create topics.

v4 accepts -1 for the default partition count and replication factor (KIP-464). v5 returns the new topics' configs
(KIP-525), and v7 returns their topic ids (KIP-516).
"""

from __future__ import annotations

from klamm.server.handlers.controller_request import handle

__all__ = ["handle"]
