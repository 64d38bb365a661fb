"""The `requests` control: filters the brokers' request logs, and merges them in order of arrival."""

from __future__ import annotations

import difflib
import heapq
from fnmatch import fnmatchcase
from functools import partial
from itertools import repeat
from typing import TYPE_CHECKING, Final, TypeVar

from klamm.control.errors import BAD_ARGUMENT, CONFLICT, ControlError
from klamm.control.existence import is_known
from klamm.control.names import misspelling_of
from klamm.control.requests.collecting import Collector, NodeLog
from klamm.control.requests.decoding import EntryDecoder, Request
from klamm.control.requests.plain_form import names_topics
from klamm.control.results import RequestLog
from klamm.faults.reach import names_group
from klamm.findings import Kind
from klamm.kproto.apis import APIS
from klamm.kproto.catalog import message_class
from klamm.runtime.reply import Reply
from klamm.runtime.steps import MS_PER_TURN
from klamm.server.network.logged_frames import header_of
from klamm.server.network.request_log import ring_of
from klamm.system import real_time
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator

    from klamm.control.call import ControlCall
    from klamm.control.controlled_nodes import ControlledNode
    from klamm.kproto.frame import RequestHeader
    from klamm.runtime.clock import Clock
    from klamm.runtime.steps import Work
    from klamm.server.network.request_log import Entry

R = TypeVar("R")

_API_KEYS: Final = {api.name.lower(): api.key for api in APIS.values()}
_FUTURE_MS: Final = 60_000
"""How far `since` may lie in the future, because the caller's machine has another clock."""


class _Filter(NamedTuple):
    """Which requests to list. `until_s` is on the recorders' clock, and `since_ms` is a wall time."""

    api_keys: Collection[int]
    topic: str | None
    group: str | None
    client_id: str | None
    since_ms: float
    until_s: float


async def requests(
    call: ControlCall,
    *,
    api: str | None,
    topic: str | None,
    group: str | None,
    client_id: str | None,
    node: int | None,
    since: float | None,
    complete: bool | None = False,
) -> RequestLog:
    """List the logged requests that match all filters. Only the requests whose header matches are decoded."""
    api_keys = APIS.keys() if api is None else _api_keys(api)
    if group is not None and api is not None and not any(names_group(APIS[key].name) for key in sorted(api_keys)):
        raise ControlError(
            BAD_ARGUMENT, f"no {api} request names a group; use client_id to select a consumer or producer"
        )
    if topic is not None and api is not None and not any(map(_names_topics, sorted(api_keys))):
        raise ControlError(BAD_ARGUMENT, f"no {api} request names a topic; use client_id or group to select a client")
    chosen = None if node is None else call.node(node)
    if chosen is not None and not chosen.serving.is_broker:
        raise ControlError(BAD_ARGUMENT, f"node {node} is only a controller, and requests to it are not logged")
    if since is not None and since > call.cluster.clock.time_ms() + _FUTURE_MS:
        raise ControlError(BAD_ARGUMENT, f"since={since} is in the future; it must be milliseconds since the epoch")
    # The brokers are read one after another. Without a common end, the list could have a request but lack its cause.
    wanted, log = _Filter(api_keys, topic, group, client_id, since or 0, real_time.monotonic()), RequestLog()
    logs, epoch_ms, log.dropped = await _collect(call, wanted, chosen, complete=complete)
    seen = await run_in_turns(call.cluster.clock, _list(logs, wanted, epoch_ms, log))
    for key, name in ("topic", topic), ("group", group), ("client_id", client_id):
        if name is not None and (meant := misspelling_of(name, seen[key])) and not await is_known(call, key, name):
            call.add_finding(Kind.MISTYPED_NAME, f"requests: no request has {key}={name}; did you mean {meant}?")
    return log


async def request_facts(
    call: ControlCall,
    *,
    api: str,
    since: float | None,
    complete: bool | None = False,
) -> tuple[list[Request], int]:
    """Return the requests of some APIs as typed facts, and the number of evicted requests that may have matched."""
    wanted = _Filter(_api_keys(api), None, None, None, since or 0, real_time.monotonic())
    logs, epoch_ms, dropped = await _collect(call, wanted, None, complete=complete)
    return await run_in_turns(call.cluster.clock, _read(logs, wanted, epoch_ms)), dropped


async def logged(call: ControlCall, apis: str, since_ms: float = 0) -> list[Request]:
    """Return the requests of some APIs since a time. Raises ControlError if the log is incomplete or not offered."""
    separate = call.cluster.new_call(call.timeout_s)  # so that the reason for the control's timeout stays
    requests, _ = await request_facts(separate, api=apis, since=since_ms, complete=True)
    return requests


async def _collect(
    call: ControlCall, wanted: _Filter, chosen: ControlledNode | None, *, complete: bool | None
) -> tuple[list[NodeLog], float, int]:
    """Return the logs of all brokers or the chosen one, their clock's epoch, and the number of evicted requests."""
    collector, rings = _collector(call), sorted({ring_of(key) for key in wanted.api_keys})
    logs = [await collector.read(each, rings) for each in call.cluster.brokers if chosen in (None, each)]
    epoch_ms = collector.epoch_ms()
    dropped = sum(each.dropped for each in logs if epoch_ms + 1000 * each.complete_since_s >= wanted.since_ms)
    gap_ms = max((epoch_ms + 1000 * each.complete_since_s for each in logs if each.dropped), default=0)
    if dropped and (complete or (complete is None and gap_ms >= call.scope.heir.began_ms)):
        gap = f"requests: the list is incomplete, because {dropped} older requests were evicted from the log"
        way_out = "" if complete else ", or complete=false to accept that"
        raise ControlError(CONFLICT, f"{gap}. Pass `api` or `since` to ask for less{way_out}")
    call.waits_for("the log is still being decoded: pass `api`, `client_id` or `since` to decode less")
    return logs, epoch_ms, dropped


async def run_in_turns(clock: Clock, work: Work[R]) -> R:
    """Run steps that wait for nothing, and pause regularly so that the event loop is not blocked."""
    pause_ms = clock.monotonic_ms() + MS_PER_TURN
    while True:
        try:
            next(work)
        except StopIteration as done:
            result: R = done.value
            return result
        if clock.monotonic_ms() >= pause_ms:
            pause = Reply[None]()
            clock.call_soon(partial(pause.resolve, None))
            await pause
            pause_ms = clock.monotonic_ms() + MS_PER_TURN


async def last_request_ms(call: ControlCall) -> float | None:
    """Return the arrival time of the newest logged request, or None if there is none since the last reset.

    Like `requests`, this raises ControlError if the engine is Kafka and the clients use TLS.
    """
    collector = _collector(call)
    times = [time_s for node in call.cluster.brokers if (time_s := await collector.newest_s(node)) is not None]
    return collector.epoch_ms() + 1000 * max(times) if times else None


def _collector(call: ControlCall) -> Collector:
    if call.cluster.is_encrypted:
        call.cluster.require_klamm("the request log", "its proxy cannot read the requests of clients that use TLS")
    return call.cluster.singleton(Collector)


def _api_keys(patterns: str) -> set[int]:
    """Return the keys of the APIs that the patterns match, ignoring case as fault rules do. Raises ControlError."""
    keys: set[int] = set()
    for pattern in map(str.strip, patterns.split("|")):
        matching = {key for name, key in _API_KEYS.items() if fnmatchcase(name, pattern.lower())}
        if not matching:
            plain = pattern.lower().replace("_", "").removesuffix("request")
            similar = difflib.get_close_matches(plain, _API_KEYS, 1) or [each for each in _API_KEYS if plain in each]
            advice = "use a name such as Produce, or a pattern such as *Fetch"
            if plain and similar:
                advice = f"did you mean {APIS[_API_KEYS[similar[0]]].name}?"
            raise ControlError(BAD_ARGUMENT, f"api: there is no API {pattern!r}; {advice}")
        keys |= matching
    return keys


def _names_topics(api_key: int) -> bool:
    return names_topics(message_class(f"{APIS[api_key].name}Request").__schema__)


def _list(logs: list[NodeLog], wanted: _Filter, epoch_ms: float, result: RequestLog) -> Work[dict[str, set[str]]]:
    """Append the matching requests to `result`, in short steps. Return the names that each filter was applied to."""
    seen: dict[str, set[str]] = {"topic": set(), "group": set(), "client_id": set()}
    for entry, header, decoder in _entries(logs, wanted, epoch_ms):
        yield
        if header is None:
            continue
        seen["client_id"].add(header.client_id or "")
        if _has_match([header.client_id or ""], wanted.client_id):
            for request in (yield from decoder.decode(entry, header)):
                seen["topic"].update(request["topics"])
                seen["group"].update(request["groups"])
                if _has_match(request["topics"], wanted.topic) and _has_match(request["groups"], wanted.group):
                    result.append(request)
    return seen


def _read(logs: list[NodeLog], wanted: _Filter, epoch_ms: float) -> Work[list[Request]]:
    requests: list[Request] = []
    for entry, header, decoder in _entries(logs, wanted, epoch_ms):
        yield
        if header is not None:
            requests += yield from decoder.read(entry, header)
    return requests


def _entries(
    logs: list[NodeLog], wanted: _Filter, epoch_ms: float
) -> Iterator[tuple[Entry, RequestHeader | None, EntryDecoder]]:
    """Yield all brokers' entries in order of arrival, each with its header and its broker's decoder.

    An entry of another API or time has no header. It is still yielded, so that the caller's steps stay short.
    """
    names = {topic_id: name for log in logs for topic_id, name in log.topic_names.items()}
    rings = []
    for log in logs:
        decoder = EntryDecoder(log.node_id, names, epoch_ms)
        rings += [zip(entries, repeat(decoder)) for entries in log.rings]
    for entry, decoder in heapq.merge(*rings, key=lambda pair: pair[0].time_s):
        if entry.time_s > wanted.until_s:
            break
        is_wanted = epoch_ms + 1000 * entry.time_s >= wanted.since_ms and entry.api_key in wanted.api_keys
        yield entry, header_of(entry) if is_wanted else None, decoder


def _has_match(names: Iterable[str], pattern: str | None) -> bool:
    return pattern is None or any(name == pattern or fnmatchcase(name, pattern) for name in names)
