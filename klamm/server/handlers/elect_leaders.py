"""ElectLeaders v0-2: trigger preferred leader elections (KIP-183). v1 adds unclean elections (KIP-460)."""

from __future__ import annotations

from klamm.server.handlers.controller_request import handle

__all__ = ["handle"]
