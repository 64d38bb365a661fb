"""Sends a control from a test to its cluster, in three hops.

`call_declared` converts the test's own objects, `call_watched` involves the pytest plugin and the applications, and
`send` reaches the cluster and shows its findings.
"""

from __future__ import annotations

import contextlib
import operator
import os
from collections.abc import Collection, Iterator, Mapping, MappingView
from functools import partial
from typing import TYPE_CHECKING, Any, SupportsIndex

from klamm import testing
from klamm.control.declarations import Declaration, Effect
from klamm.control.errors import NOT_OFFERED, TIMED_OUT, ClusterError, ControlError, Warned
from klamm.findings import Kind
from klamm.launch.spec import setting_texts
from klamm.testing import forks
from klamm.testing.doubts import warn
from klamm.testing.faults import Fault
from klamm.testing.nodes import real_files, skip
from klamm.testing.threads import is_in_event_loop

if TYPE_CHECKING:
    from klamm.control.dispatch import Implementation
    from klamm.testing import Cluster


class Snapshot(dict[str, int]):
    """A `SnapshotId` that knows its cluster."""

    owner = 0
    """The `id` of the `Cluster`. A reference to it would keep the snapshot from being copied or pickled."""


def call_declared(cluster: Cluster, control: Declaration, arguments: dict[str, Any]) -> Any:
    """Run a control for its method, which takes and returns handles for fault rules and snapshots."""
    __tracebackhide__ = True
    plain = {name: _plain(cluster, control, name, each) for name, each in arguments.items()}
    if control.effect is Effect.RESET:
        keep = testing.hook.reset_keeps if plain.get("keep") is None else plain["keep"]
        plain["keep"] = list(keep) if isinstance(keep, Collection) and not isinstance(keep, str) else keep
    if control.effect is Effect.ADD_RULE:
        return Fault(cluster, call_watched(cluster, control, {**plain, "has_handle": True})["id"])
    result = call_watched(cluster, control, plain)
    if control.effect is Effect.SNAPSHOT:
        result = Snapshot(result)
        result.owner = id(cluster)
    for watcher in testing.hook.watchers if control.rolls_back else ():
        watcher.was_reset(cluster)
    return result


def _plain(cluster: Cluster, control: Declaration, name: str, value: Any) -> Any:
    """Convert a handle, an enum or NumPy's integer, because a cluster in another process cannot load their classes."""
    __tracebackhide__ = True
    annotation = control.method.__annotations__.get(name, "").removesuffix(" | None")
    if annotation == "str" and isinstance(value, str):
        return str.__str__(value)
    if annotation == "int" and isinstance(value, SupportsIndex) and not isinstance(value, bool):
        return int(operator.index(value))
    if annotation == "Settings" and isinstance(value, Mapping) and None not in value.values():
        return setting_texts(value)
    if isinstance(value, Fault):
        kind, number, is_own = "fault rule", value.id, value.cluster is cluster
    elif isinstance(value, Snapshot):
        kind, number, is_own = "snapshot", value["id"], value.owner == id(cluster)
    else:
        return value
    if not is_own:  # each cluster numbers its own from 1
        text = f"this {kind} belongs to another cluster, so it stands for this cluster's {kind} {number}"
        warn(Kind.FOREIGN_HANDLE, f"{control.name}: {text}")
    return number if isinstance(value, Fault) else dict(value)


def call_watched(cluster: Cluster, control: Declaration, arguments: Mapping[str, Any]) -> Any:
    """Run a control of the test. The watchers hear of it, and an application's crash ends a wait."""
    __tracebackhide__ = True
    # Generators and dict views cannot be pickled, and a generator's code must run in the test's thread.
    lazy: Any = Iterator | MappingView
    given = {key: list(each) if isinstance(each, lazy) else each for key, each in arguments.items()}
    for watcher in testing.hook.watchers:
        watcher.before_control(cluster, control, given)
    for part in ("key", "value") if control.effect is Effect.WRITE else ():
        if isinstance(path := given.get(f"{part}_schema"), os.PathLike):
            subject = f"{given.get('topic')}-{part}"
            given[f"{part}_schema"] = _register_file(cluster, subject, os.fspath(path), given.get("timeout"))
    run = partial(send, cluster, control.name, **given)
    if callable(given.get("where")) and "where" in control.method.__annotations__:
        from klamm.testing.record_waits import matching_records

        run = partial(matching_records, partial(send, cluster, control.name), given)
    for watcher in testing.hook.watchers if control.rolls_back and os.getpid() == cluster._owner else ():
        watcher.resetting(cluster)
    if cluster._supervisor is not None and control.is_wait(given):
        run = partial(cluster._supervisor.guard, run)
    try:
        return run()
    except ControlError as error:
        if error.status == TIMED_OUT and is_in_event_loop():
            _explain_blocked_loop(cluster, control.name, error)
        raise error.with_traceback(None) from error.__cause__  # klamm's frames would not help the user


def send(cluster: Cluster, name: str, /, **arguments: Any) -> Any:
    """Run a control in the current scope, and warn of its findings."""
    __tracebackhide__ = True
    from klamm.control.dispatch import declaration_of

    host, control = cluster._running(), declaration_of(name)
    arguments = {"scope": _current_scope(cluster), **arguments}
    if os.getpid() != cluster._owner:
        if control.works_in_forks:
            return forks.call(host, name, arguments)
        raise ClusterError(f"only the process that started the cluster can call {name}; others use control=True")
    # Pause pyfakefs only to start a node. During other controls, such as a wait, the application keeps running.
    with real_files(host) if control.effect is Effect.START_NODES else contextlib.nullcontext(), _skipping():
        return _shown(host.run_control(name, arguments))


def send_unlisted(cluster: Cluster, function: Implementation, /, **arguments: Any) -> Warned:
    """Run a function of `klamm.control` for klamm itself, by default in the current scope."""
    __tracebackhide__ = True
    if os.getpid() != cluster._owner:
        raise ClusterError("only the process that started the cluster can do that; others use control=True")
    with _skipping():
        result: Warned = cluster._running().run_unlisted(function, {"scope": _current_scope(cluster), **arguments})
    return result


def _current_scope(cluster: Cluster) -> int | None:
    return next(filter(None, (watcher.scope_of(cluster) for watcher in testing.hook.watchers)), None)


@contextlib.contextmanager
def _skipping() -> Iterator[None]:
    """Skip the test if the block needs something that Apache Kafka lacks."""
    __tracebackhide__ = True
    try:
        yield
    except ControlError as error:
        if error.status == NOT_OFFERED:
            skip(error.message)
        raise


def _shown(result: Any) -> Any:
    __tracebackhide__ = True
    if not isinstance(result, Warned):
        return result
    for finding in result.findings:
        warn(*finding)
    return result.result


def await_metadata(cluster: Cluster) -> None:
    """Wait until the brokers know the topics that clients have changed. A forked child cannot ask for that."""
    from klamm.control.catching_up.barrier import catch_up

    if os.getpid() == cluster._owner:
        _shown(send_unlisted(cluster, catch_up))


def _register_file(cluster: Cluster, subject: str, path: str, timeout: object) -> int:
    """Register a schema file and the files that it refers to, and return its id. Raises ValueError or OSError."""
    from klamm.control.topic_data.schemas import register_file
    from klamm.schemas.files.loading import Loader
    from klamm.schemas.record_json import SCHEMA_TYPES

    if (kind := SCHEMA_TYPES.get(os.path.splitext(path)[1].lower())) is None:
        raise ValueError(f"the schema file {path} must end in .avsc, .proto or .json")
    loaded = Loader().load(kind, path)
    schema_id: int = _shown(send_unlisted(cluster, register_file, subject=subject, loaded=loaded, timeout=timeout))
    return schema_id


def _explain_blocked_loop(cluster: Cluster, name: str, error: ControlError) -> None:
    effect = f"the test's event loop, so async clients could not run meanwhile: use `await cluster.aio.{name}(...)`"
    error.add_note(f"This call blocked {effect}")
    with contextlib.suppress(ClusterError):
        text = f"The blocking call cluster.{name}(...) in an async test blocked {effect}."
        send(cluster, "note", text=text, is_cause=True)
