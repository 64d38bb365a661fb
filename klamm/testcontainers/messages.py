"""What the endpoint prints for the user. Reports wait for the command's end, or without one for the container's."""

from __future__ import annotations

import contextlib
import sys
from collections import deque
from collections.abc import Iterator
from typing import Final

from klamm.testcontainers.container import Container

COMPOSE_SERVICE: Final = "com.docker.compose.service"
_RECENT_MAX: Final = 20
"""How many lines an endpoint without a command remembers. An older line has scrolled away, and is worth repeating."""


def write_line(text: str) -> None:
    with contextlib.suppress(OSError):  # the terminal may be gone, and the cleanup must go on
        print(f"klamm testcontainers: {text}", file=sys.stderr, flush=True)


class Messages:
    def __init__(self, *, has_command: bool) -> None:
        self._has_command = has_command
        self._said = deque[str](maxlen=None if has_command else _RECENT_MAX)
        self._explanations: dict[str, None] = {}
        self._failures: dict[str, None] = {}
        self._has_run_broker = False
        self._has_served = False
        self._needing_zookeeper: set[str] = set()
        self.has_zookeeper = False
        self.has_ended_services = False
        """Whether containers of Compose were still running when the command ended."""

    def say(self, text: str) -> None:
        """Print a line, unless it has been printed before."""
        if text not in self._said:
            self._said.append(text)
            write_line(text)

    def explain(self, text: str) -> None:
        """Print a possible cause of a failed test."""
        if self._has_command:
            self._explanations[text] = None
        else:
            write_line(text)

    def on_exit(self, container: Container, *, is_broker: bool) -> None:
        image = container.spec.image
        for report in container.reports:
            self.explain(f"the report of {image} ({container.name}):\n{report}")
        container.reports.clear()
        if container.error and self._has_command:  # by the end, the first line about it has scrolled away
            self._failures[f"a container of {image} has failed: {container.error}"] = None
        if is_broker:
            self._has_run_broker = True
            self._has_served |= container.has_served
        if container.lacked_zookeeper:
            self._needing_zookeeper.add(image)

    def summary(self, *, has_failed: bool) -> Iterator[str]:
        """Yield what the user should know after the command and all containers have ended."""
        if not self._has_run_broker:
            yield "the command has not started a Kafka or Redpanda container, so nothing has run on klamm"
        elif not self._has_served:
            yield "no client has sent a request to a broker."
            if has_failed and not self._failures:
                yield "if a test waits for a line in a container's log, klamm may not print that line"
        if self.has_ended_services:
            yield (
                "the command has ended, so klamm has removed the containers that Compose left running. "
                "To keep them, run `klamm testcontainers --socket PATH` in another terminal"
            )
        if not self.has_zookeeper:
            for image in sorted(self._needing_zookeeper):
                yield f"{image} was told to use a ZooKeeper, but the tests started none. Kafka would need it"
        if has_failed:
            yield from self._explanations
            yield from self._failures
