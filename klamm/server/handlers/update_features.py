"""UpdateFeatures v0-2 (KIP-584): raise or lower the cluster's feature levels.

v1 adds upgrade types and dry runs (KIP-778). v2 returns a single error code for all features (KIP-1022).
"""

from __future__ import annotations

from klamm.server.handlers.controller_request import handle

__all__ = ["handle"]
