"""The manual's page of settings matches the tables."""

from __future__ import annotations

from pathlib import Path

from klamm.server.config import definitions as defs
from klamm.server.config.page import page

PAGE = Path(__file__).parents[3] / "docs" / "reference" / "settings.md"


def test_the_page_is_up_to_date() -> None:
    assert page() == PAGE.read_text(), "run python -m tools.docs"


def test_the_page_has_every_setting() -> None:
    text = page()
    kinds: tuple[defs.Kind, ...] = ("broker", "topic", "group", "client-metrics", "broker-quota", "user-quota")
    assert [name for kind in kinds for name in defs.definitions(kind) if f"`{name}`" not in text] == []
