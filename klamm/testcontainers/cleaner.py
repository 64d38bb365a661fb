"""Does the job of Ryuk, the container with which Testcontainers removes what a test process has left behind."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Iterator, Mapping
from typing import Any, Final
from urllib.parse import parse_qs

from klamm.runtime.tasks import spawn
from klamm.testcontainers.filters import has_labels

_DELAY_S: Final = 10
"""How long a test process has to reconnect before its containers are removed. Ryuk has the same default."""


class Cleaner:
    """Collects the labels of the resources to remove. It calls `clean` once no test process is connected any more."""

    def __init__(self, clean: Callable[[], Coroutine[Any, Any, None]]) -> None:
        self._clean = clean
        self._filters: list[list[str]] = []
        self._clients = 0
        self._task: asyncio.Task[None] | None = None

    @contextlib.contextmanager
    def client(self) -> Iterator[Callable[[str], None]]:
        """Yield a function that adds a filter, such as `label=session=1&label=language=java`."""
        self._clients += 1
        try:
            yield self._add
        finally:
            self._clients -= 1
            if self._filters:
                self.cancel()
                self._task = spawn(self._clean_later(), "remove the containers of a test process")

    def _add(self, line: str) -> None:
        if labels := parse_qs(line).get("label"):
            self._filters.append(labels)

    async def _clean_later(self) -> None:
        await asyncio.sleep(_DELAY_S)
        if not self._clients:
            await asyncio.shield(self._clean())

    def cancel(self) -> None:
        if self._task is not None:
            self._task.cancel()

    def covers(self, labels: Mapping[str, str]) -> bool:
        """Return whether a test process has asked to remove the resources with these labels."""
        return any(has_labels(labels, wanted) for wanted in self._filters)
