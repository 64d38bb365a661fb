"""Logs why startup is taking long, for example because there is no metadata quorum to join."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final

from klamm.system.addresses import address_text

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock
    from klamm.server.config.broker_config import BrokerConfig

log = logging.getLogger(__name__)

FIRST_MS: Final = 5_000.0
LONGEST_MS: Final = 60_000.0


class StartupWatch:
    """Logs why startup is delayed, first after 5 seconds and then at doubling intervals until `end` is called.

    The callback `reason` returns the message. Nothing is logged if the message is empty.
    """

    def __init__(self, clock: Clock, reason: Callable[[], str]) -> None:
        self._clock, self._reason = clock, reason
        self._delay_ms = FIRST_MS
        self._timer = clock.call_later(self._delay_ms, self._check)

    def _check(self) -> None:
        if reason := self._reason():
            log.warning("still starting: %s", reason)
        self._delay_ms = min(self._delay_ms * 2, LONGEST_MS)
        self._timer = self._clock.call_later(self._delay_ms, self._check)

    def end(self) -> None:
        self._timer.cancel()


def no_leader(config: BrokerConfig, voter_ids: Sequence[int] = ()) -> str:
    """Return a message saying that the quorum has no leader, with a hint on how to fix it."""
    servers = config.quorum_bootstrap_servers or tuple(config.quorum_voters.values())
    # Port 0 means this node, see sources/profiles.py.
    addresses = ", ".join(address_text(server.host, server.port) for server in servers if server.port)
    text = "no leader of the metadata quorum is known" + (f" at {addresses}" if addresses else "")
    if len(voter_ids) > 1:
        text += f"; a majority of the controllers {', '.join(map(str, voter_ids))} must be running"
    elif config.is_controller and not voter_ids and not config.quorum_voters:
        text += "; the controllers of a new cluster must be formatted first: klamm format --initial-controllers"
    return text
