"""Decides which API versions the test cases send, and which name prefix their topics and groups get.

Both servers must get the same sequence of requests, because a response depends on the earlier requests. If the
reference is a live server, the cases therefore loop over the versions that both servers support.

If the reference is a recording, the sequence is fixed and has all of Kafka's versions. When the tested server lacks one
of them, the kit sends the nearest supported version instead, to keep the server's state in line with Kafka's. The
response to such a request is not compared.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from compat.kit.differential.overlap import Overlap
from klamm.kproto.apis import APIS
from klamm.kproto.schema import Message

TIMEOUT_S: Final = 20.0
SILENCES_MAX: Final = 3
RECORDED_PREFIX: Final = "kit-000000000000-"
RECORDED_TOKEN: Final = f"{RECORDED_PREFIX}0-"
"""The name prefix (`Plan.token`) that was used when Kafka's responses were recorded.

All tokens have this length, because the length of names affects the size of responses.
"""

Served = Mapping[int, range]
"""The versions that a server advertises, by API key."""


class Plan(NamedTuple):
    """The parameters that all test cases of a run share, such as API versions, name prefixes and timeouts."""

    served: Served | None = None
    """The versions of each API that the test cases should cover. None means all versions that klamm knows."""
    served_by_controllers: Served | None = None
    """The versions of each API that the test cases should cover on controller listeners, or None for all."""
    is_short: bool = False
    """Whether to shorten the run, by testing only each API's lowest and highest version and fewer random requests."""
    token: str = ""
    """The prefix of all topic and group names, which keeps them apart from those of earlier runs."""
    prefix: str = ""
    """The name prefix of the resources that the run may change, or "" if neither server has existing data to protect.

    A request that would change any other resource is skipped on both servers.
    """
    accepted: tuple[Served, Served] | None = None
    """The API versions that the tested server supports, as (on its broker listener, on its controller listener).

    This is None unless the server is compared with a recording.
    """
    timeout_s: float = TIMEOUT_S
    """The time to wait for a response, and for a change to take effect."""
    last_step: int = 0
    """The number of the step after which a case ends, or 0 to run it to its end."""
    silent_apis: frozenset[str] = frozenset()
    """The APIs that are no longer sent, because they got no response in `SILENCES_MAX` cases in a row."""
    overlap: Overlap | None = None
    """The scheduler that makes concurrent cases take turns sending, or None if nothing runs concurrently."""
    only_round: int | None = None
    """Restricts a test case that repeats for several API versions to the repetition with this number. None runs all."""

    def on_controller(self) -> Plan:
        """Return a copy of this plan that has the controller listener's API versions instead of the broker's."""
        accepted = self.accepted and (self.accepted[1], self.accepted[1])
        return self._replace(served=self.served_by_controllers, accepted=accepted)

    def versions(self, request: type[Message], low: int = 0, high: int = 99) -> Sequence[int]:
        """Return the versions of `request` that a test case should cover, limited to the range `low` to `high`."""
        versions = [version for version in _known(request, self.served) if low <= version <= high]
        return versions[:1] + versions[1:][-1:] if self.is_short else versions

    def sendable(self, request: type[Message]) -> Sequence[int]:
        """Return the versions of `request` that both the kit and the server support."""
        return _known(request, self.accepted[0] if self.accepted else self.served)

    def allows(self, request: type[Message], version: int) -> bool:
        """Return whether a request can be sent in exactly this version."""
        served = self.accepted[0] if self.accepted else self.served
        return served is None or version in served.get(request.__schema__.key, ())

    def nearest(self, request: type[Message], version: int) -> int | None:
        """Return `version` if it can be sent, or else the nearest one that can. Return None if the API is missing."""
        if self.allows(request, version):
            return version
        return min(self.sendable(request), key=lambda other: abs(other - version), default=None)


def _known(request: type[Message], served: Served | None) -> list[int]:
    api = APIS[request.__schema__.key]
    return [v for v in range(api.low, api.high + 1) if served is None or v in served.get(api.key, ())]


WHOLE: Final = Plan()
"""The default plan, which sends all versions of all APIs."""
