"""Runs the requests of the write check, so that they neither delay a command nor disturb a test."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from klamm.client.blocking import Client
    from klamm.client.operation import Operation
    from klamm.runtime.steps import Work

_TIMEOUT_S: Final = 2.0


class AdvisoryClient:
    """A second client, which connects on first use, has a short timeout, and does not retry."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._own: Client | None = None

    def run(self, operation: Operation[Any]) -> Work[Any]:
        """Run an operation. Raises KafkaError or ProtocolError."""
        yield
        self._own = self._own or self._client.for_lookups(_TIMEOUT_S, retry_s=0)
        return self._own.run(operation)

    def close(self) -> None:
        if self._own is not None:
            self._own.close()
