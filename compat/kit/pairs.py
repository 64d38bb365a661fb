"""Starts the two brokers of a run in parallel, queries their API versions, and removes them afterwards."""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Final, NamedTuple

from compat.harness import providers
from compat.harness.access import OPEN, Access, connect
from compat.harness.external import ExternalTarget
from compat.harness.providers import OwnedTarget
from compat.harness.targets import ProcessTarget
from compat.kit import users
from compat.kit.differential.run import ON_CONTROLLER, Plan
from compat.kit.guard.rules import Guard, new_prefix
from klamm.kproto.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse

SETTINGS: Final[Mapping[str, str]] = {
    # Both create the internal topics with as few partitions as will do.
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "3",
    "share.coordinator.state.topic.num.partitions": "3",
    "group.min.session.timeout.ms": "1000",
    "max.request.partition.size.limit": "5",
    # Records of the cases are years old; retention must not begin in the middle of a run.
    "log.initial.task.delay.ms": "86400000",
    # A broker whose heartbeats are late on a busy machine is fenced, and answers differently for a while.
    "broker.session.timeout.ms": "120000",
}
_UPKEEP: Final[Mapping[str, str]] = {
    "log.initial.task.delay.ms": "100",
    "log.retention.check.interval.ms": "200",
    "log.retention.ms": "-1",
    "producer.id.expiration.check.interval.ms": "200",
}
KINDS: Final[Mapping[str, Mapping[str, str]]] = {
    "lively": {**SETTINGS, **_UPKEEP},
    "guarded": {**SETTINGS, **users.SETTINGS},
    "small_groups": {**SETTINGS, "group.max.size": "4"},
}
"""The settings of special brokers: they look after their logs several times a second, have an authorizer, or limit the
size of classic groups. Clients of their usual listener may do everything."""

Served = Mapping[int, range]
"""API key -> the versions that a broker says it serves."""


class Pair(NamedTuple):
    """Two running brokers; differences are those of `left` from `right`."""

    left: OwnedTarget
    right: OwnedTarget
    served: Mapping[str, tuple[Served, Served]]
    """Listener ("" or ON_CONTROLLER) -> what left and right say they serve there."""

    def plan(self, *, is_short: bool = False) -> Plan:
        """Ask for what both serve. Names get a token of the run where a broker has a past."""
        external = _external(self.left, self.right)
        prefix = next((target.server.guard.prefix for target in external if target.server.guard), "")
        token = f"{prefix or new_prefix()}{next(_plans)}-" if external else ""
        return Plan(_common(*self.served[""]), _common(*self.served[ON_CONTROLLER]), is_short, token, prefix)


_plans = itertools.count()


def _external(*targets: OwnedTarget) -> list[ExternalTarget]:
    return [target for target in targets if isinstance(target, ExternalTarget)]


def _common(left: Served, right: Served) -> Served:
    return {
        key: range(max(versions.start, other.start), min(versions.stop, other.stop))
        for key, versions in left.items()
        if (other := right.get(key)) is not None
    }


class PairSpec(NamedTuple):
    """What to compare, by the names of compat/harness/providers.py."""

    left: str
    right: str
    provider: str = "auto"
    access: Access = OPEN
    is_disposable: bool = False

    def make(self, name: str, settings: Mapping[str, str]) -> OwnedTarget:
        """One of the two, not started yet."""
        target = providers.make(name, settings, self.provider, self.access, is_disposable=self.is_disposable)
        if settings is KINDS["guarded"] and isinstance(target, ProcessTarget):
            users.open_listener(target)
        return target

    @property
    def has_address(self) -> bool:
        """Whether one of them runs already."""
        return ":" in self.left + self.right


def serves(target: OwnedTarget, listener: str = "") -> Served:
    """What a running broker, or its controller, advertises; nothing where that is not known."""
    access = target.access if isinstance(target, ExternalTarget) else OPEN
    if listener and isinstance(target, ExternalTarget):
        return {}
    address = f"127.0.0.1:{target.controller_port}" if listener else target.bootstrap
    with connect(address, 30.0, "compat", access) as wire:
        answer = wire.ask(ApiVersionsRequest(), 0, ApiVersionsResponse)
    return {row.api_key: range(row.min_version, row.max_version + 1) for row in answer.api_keys}


def pair_of(left: OwnedTarget, right: OwnedTarget) -> Pair:
    """Two brokers that run, with what they serve. Raises RuntimeError if one creates no topics."""
    guarded = [target.server for target in _external(left, right) if target.server.guard]
    if len(guarded) == 2 and guarded[0].guard:
        guarded[1].guard = Guard(guarded[0].guard.prefix)  # both get the same names
    for target in _external(left, right):
        target.find_placement()
    served = {listener: (serves(left, listener), serves(right, listener)) for listener in ("", ON_CONTROLLER)}
    return Pair(left, right, served)


@contextmanager
def running(
    wanted: PairSpec, settings: Mapping[str, str] = SETTINGS, ends: dict[str, str] | None = None
) -> Iterator[Pair]:
    """Both brokers, from their start to their end. `ends` takes up who did not end well, in place of an exception."""
    left, right = wanted.make(wanted.left, settings), wanted.make(wanted.right, settings)
    with started(left, right, ends) as pair:
        yield pair


@contextmanager
def started(left: OwnedTarget, right: OwnedTarget, ends: dict[str, str] | None = None) -> Iterator[Pair]:
    """As `running`, with two targets that have not been started."""
    try:
        with ThreadPoolExecutor(2) as pool:
            list(pool.map(lambda target: target.start(), (left, right)))
        yield pair_of(left, right)
        for target in (left, right):
            try:
                target.stop()
            except RuntimeError as error:
                if ends is None:
                    raise
                ends[f"the end of {target.name}"] = str(error)
    finally:
        try:
            left.remove()
        finally:
            right.remove()
