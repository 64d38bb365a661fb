"""A node that all API tests share. Each test uses its own topics and groups."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.console.running import Console, running


@pytest.fixture(scope="session")
def console(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Console]:
    with running(tmp_path_factory.mktemp("console")) as console:
        yield console
