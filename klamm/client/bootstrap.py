"""Connects to several bootstrap servers at once, because a frozen broker accepts TCP and then never responds.

As in Happy Eyeballs (RFC 8305), the attempts begin one after another, and a slow one keeps running. So a cluster in
which every broker is slow costs no more than its first broker.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Generator, Sequence
from queue import Empty, SimpleQueue
from typing import Final

from klamm.client.wire_client import WireClient

_HEAD_START_S: Final = 2.0
"""How long a server may take to respond before the next one is tried too."""

Outcome = tuple[str, WireClient | Exception]
"""An address, and its connection or the reason why there is none."""


def connect_to_each(
    addresses: Sequence[str], connect: Callable[[str], WireClient], timeout_s: float, now_s: Callable[[], float]
) -> Generator[Outcome, None, None]:
    """Yield the outcome of `connect` for each address, the fastest first. All waits together take at most `timeout_s`.

    Close the generator as soon as a connection suits you. That closes the connections that it has not yielded.
    """
    head_start_s = min(_HEAD_START_S, timeout_s / 2 / len(addresses))  # the last server gets half of the timeout
    untried, unfinished = list(addresses), list(addresses)
    attempts, left_s = _Attempts(connect), timeout_s
    try:
        while unfinished and left_s > 0:
            if untried:
                attempts.begin(untried.pop(0))
            began_s = now_s()
            outcome = attempts.next_outcome(min(head_start_s, left_s) if untried else left_s)
            left_s -= now_s() - began_s
            if outcome is not None:
                unfinished.remove(outcome[0])
                yield outcome
        for address in unfinished:
            yield address, TimeoutError()
    finally:
        attempts.abandon()


class _Attempts:
    """Runs each attempt on a thread, because name lookups and TLS handshakes block too."""

    def __init__(self, connect: Callable[[str], WireClient]) -> None:
        self._connect = connect
        self._outcomes: SimpleQueue[Outcome] = SimpleQueue()
        self._is_abandoned = False

    def begin(self, address: str) -> None:
        threading.Thread(target=self._attempt, args=(address,), name="klamm-bootstrap", daemon=True).start()

    def next_outcome(self, timeout_s: float) -> Outcome | None:
        try:
            return self._outcomes.get(timeout=timeout_s)
        except Empty:
            return None

    def abandon(self) -> None:
        """Close the connections that nobody has taken. A running attempt closes its own when it ends."""
        self._is_abandoned = True
        while (outcome := self.next_outcome(0)) is not None:
            if isinstance(outcome[1], WireClient):
                outcome[1].close()

    def _attempt(self, address: str) -> None:
        try:
            self._outcomes.put((address, self._connect(address)))
        except Exception as error:
            self._outcomes.put((address, error))
        if self._is_abandoned:
            self.abandon()
