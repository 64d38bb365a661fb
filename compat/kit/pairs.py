"""Starts the two brokers of a run in parallel, queries their API versions, and removes them afterwards."""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from typing import Final, NamedTuple

from compat.harness import providers
from compat.harness.access import OPEN, Access, connect
from compat.harness.external import ExternalTarget
from compat.harness.providers import OwnedTarget
from compat.harness.targets import ProcessTarget
from compat.kit import users
from compat.kit.differential.plan import RECORDED_TOKEN, TIMEOUT_S, Plan, Served
from compat.kit.differential.recorded import RECORDED, RecordedKafka
from compat.kit.differential.step import ON_CONTROLLER
from compat.kit.guard.rules import Guard, new_prefix
from klamm.kproto import apis

SETTINGS: Final[Mapping[str, str]] = {
    # Few partitions make the internal topics quick to create and load.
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
    "log.cleaner.backoff.ms": "86400000",  # compaction must not change the files of a case that is about retention
    "producer.id.expiration.check.interval.ms": "200",
}
KINDS: Final[Mapping[str, Mapping[str, str]]] = {
    "lively": {**SETTINGS, **_UPKEEP},
    "guarded": {**SETTINGS, **users.SETTINGS},
    "small_groups": {**SETTINGS, "group.max.size": "4"},
}
"""The special broker settings that some cases need, by name.

"lively" applies retention several times a second, "guarded" has an authorizer, and "small_groups" limits the size of
classic groups. On all of these brokers, clients of the default listener have all permissions.
"""

_TOPIC_IDS_SINCE: Final = {
    apis.PRODUCE: 13, apis.FETCH: 13, apis.OFFSET_COMMIT: 10, apis.OFFSET_FETCH: 10, apis.TXN_OFFSET_COMMIT: 6,
}  # fmt: skip
"""The first version of each API that names topics only by their ids."""

Reference = OwnedTarget | RecordedKafka


class Pair(NamedTuple):
    """The two servers being compared: `left` is the tested server, and `right` is the reference, usually Kafka."""

    left: OwnedTarget
    right: Reference
    served: Mapping[str, tuple[Served, Served]]
    """The API versions that the two servers advertise, as (left, right), for the broker and the controller listener.

    The broker listener has the key "", and the controller listener has the key ON_CONTROLLER.
    """
    timeout_s: float = TIMEOUT_S

    def plan(self, *, is_short: bool = False, is_first: bool = True) -> Plan:
        """Return the API versions and the name prefix to use for one pass over the test cases.

        Each pass gets a new prefix for topic and group names, so that it cannot collide with existing ones. The first
        pass on newly started servers needs no new prefix.
        """
        external = _external(self.left, self.right)
        prefix = next((target.server.guard.prefix for target in external if target.server.guard), "")
        is_recorded = isinstance(self.right, RecordedKafka)
        token = f"{prefix or new_prefix()}{next(_plans) % 10}-"
        if is_first and not external:
            token = RECORDED_TOKEN if is_recorded else ""
        (brokers, reference), (controllers, reference_controllers) = self.served[""], self.served[ON_CONTROLLER]
        if not all(target.topics.has_ids for target in external):
            brokers = {
                key: range(span.start, min(span.stop, _TOPIC_IDS_SINCE.get(key, 99))) for key, span in brokers.items()
            }
        plan = Plan(token=token, prefix=prefix, timeout_s=self.timeout_s)
        if is_recorded:
            accepted = _common(brokers, reference), _common(controllers, reference_controllers)
            return plan._replace(served=reference, served_by_controllers=reference_controllers, accepted=accepted)
        served, by_controllers = _common(brokers, reference), _common(controllers, reference_controllers)
        return plan._replace(served=served, served_by_controllers=by_controllers, is_short=is_short)


_plans = itertools.count()


def _external(*targets: Reference) -> list[ExternalTarget]:
    return [target for target in targets if isinstance(target, ExternalTarget)]


def _common(left: Served, right: Served) -> Served:
    return {
        key: range(max(versions.start, other.start), min(versions.stop, other.stop))
        for key, versions in left.items()
        if (other := right.get(key)) is not None
    }


class PairSpec(NamedTuple):
    """The two servers to compare, each as an address or as a name from compat/harness/providers.py."""

    left: str
    right: str
    provider: str = "auto"
    access: Access = OPEN
    is_disposable: bool = False
    timeout_s: float = TIMEOUT_S
    is_strict: bool = False

    def make(self, name: str, settings: Mapping[str, str]) -> OwnedTarget:
        """Create one of the two servers from its name or address, without starting it."""
        target = providers.make(name, settings, self.provider, self.access, is_disposable=self.is_disposable)
        if settings is KINDS["guarded"] and isinstance(target, ProcessTarget):
            users.open_listener(target)
        return target

    @property
    def has_address(self) -> bool:
        """Whether either server was given by its address, and so is already running."""
        return ":" in self.left + self.right


def serves(target: Reference, listener: str = "") -> Served:
    """Return the API versions that a running broker or its controller advertises.

    The controller is queried only if the kit has started the server.
    """
    if isinstance(target, RecordedKafka):
        return target.serves(listener)
    access = target.access if isinstance(target, ExternalTarget) else OPEN
    if listener and isinstance(target, ExternalTarget):
        return {}
    address = f"127.0.0.1:{target.controller_port}" if listener else target.bootstrap
    with connect(address, 30.0, "compat", access) as wire:
        return {key: range(low, high + 1) for key, (low, high) in wire.versions().items()}


def pair_of(left: OwnedTarget, right: Reference, timeout_s: float = TIMEOUT_S) -> Pair:
    """Build a `Pair` from two running servers, by querying their API versions.

    Raises RuntimeError if either server forbids creating topics.
    """
    guarded = [target.server for target in _external(left, right) if target.server.guard]
    if len(guarded) == 2 and guarded[0].guard:
        guarded[1].guard = Guard(guarded[0].guard.prefix)  # both get the same names
    for target in _external(left, right):
        target.probe_topics(timeout_s)
    served = {listener: (serves(left, listener), serves(right, listener)) for listener in ("", ON_CONTROLLER)}
    return Pair(left, right, served, timeout_s)


@contextmanager
def running(
    wanted: PairSpec, settings: Mapping[str, str] = SETTINGS, ends: dict[str, str] | None = None
) -> Iterator[Pair]:
    """Start both servers for the duration of a `with` block, and remove them afterwards.

    A shutdown error is stored in the dict `ends` if that is given, and is raised otherwise.
    """
    left = wanted.make(wanted.left, settings)
    try:
        right = RecordedKafka() if wanted.right == RECORDED else wanted.make(wanted.right, settings)
    except BaseException:
        left.remove()
        raise
    with started(left, right, ends, wanted.timeout_s) as pair:
        yield pair


@contextmanager
def started(
    left: OwnedTarget, right: Reference, ends: dict[str, str] | None = None, timeout_s: float = TIMEOUT_S
) -> Iterator[Pair]:
    """Start two servers in parallel, and yield them as a `Pair`. Stop and remove them after the `with` block.

    A shutdown error is stored in the dict `ends` if that is given, and is raised otherwise.
    """
    targets = [left] if isinstance(right, RecordedKafka) else [left, right]
    with ExitStack() as stack:
        for target in reversed(targets):
            stack.callback(target.remove)
        with ThreadPoolExecutor(2) as pool:
            list(pool.map(lambda target: target.start(), targets))
        yield pair_of(left, right, timeout_s)
        for target in targets:
            try:
                target.stop()
            except RuntimeError as error:
                if ends is None:
                    raise
                ends[f"the end of {target.name}"] = str(error)
