"""The connections of this broker, and what their pending requests wait for."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import urlencode

from klamm.console.errors import with_gaps
from klamm.console.peers import left_out
from klamm.coordinators.groups.waiting_members import WaitingGroup, waiting_groups
from klamm.kproto import apis
from klamm.server.handlers.api_versions import client_software
from klamm.system.humanize import counted

if TYPE_CHECKING:
    from klamm.console.parameters import Parameters
    from klamm.console.peers import Peers
    from klamm.console.request_observer import RequestObserver
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker
    from klamm.server.network.call import RequestCall
    from klamm.server.network.connection import Connection

Json = dict[str, Any]

ROWS_MAX: Final = 1000
_PER_STEP: Final = 50
_LISTED: Final = 5
_WATCHED_MS: Final = 10_000.0
_LONG_POLLS: Final = dict.fromkeys((apis.FETCH, apis.SHARE_FETCH), "new records") | dict.fromkeys(
    (apis.HEARTBEAT, apis.CONSUMER_GROUP_HEARTBEAT, apis.SHARE_GROUP_HEARTBEAT, apis.STREAMS_GROUP_HEARTBEAT),
    "a change in its group",
)
"""The requests that a broker holds while there is no news, and what they wait for."""


class Connections:
    def __init__(self, broker: Broker, observer: RequestObserver, peers: Peers) -> None:
        self._broker, self._observer, self._peers = broker, observer, peers
        self._is_watched = False

    def page(self, parameters: Parameters) -> Work[Json]:
        """List the connections, starting with those that have been blocked for longest. A long poll is no block."""
        search, offset = parameters.text("search", "").casefold(), parameters.number("offset", 0, high=1 << 31)
        limit = parameters.number("limit", 200, 1, 1 << 32 if parameters.flag("local") else ROWS_MAX)
        groups = [
            group for shard in self._broker.groups.runtime.shards for group in waiting_groups(shard.groups.values())
        ]
        rows = []
        for number, (listener, connection) in enumerate(self._broker.listeners.connections(), 1):
            row = self._row(listener, connection, groups)
            if search in f"{row['client']} {row['host']} {row['software']}".casefold():
                rows.append(row)
            if not number % _PER_STEP:
                yield
        rebalances = [self._rebalance(group) for group in groups]
        gaps, total, blocked = [], len(rows), sum(_blocked_ms(row) >= 0 for row in rows)
        if parameters.flag("local"):
            self._observe_for_a_while()
        else:
            query = urlencode({"search": search, "limit": offset + limit})
            others = yield from self._peers.ask("/api/connections", query)
            gaps = left_out(self._broker, others, "connections")
            for other in others.values():
                rows += other["connections"]
                rebalances += other["rebalances"]
                total, blocked = total + other["total"], blocked + other["blocked"]
        # The others keep their places from one refresh to the next, so that paging misses none of them.
        rows.sort(key=lambda row: (-_blocked_ms(row), row["client"], row["broker"], row["id"]))
        result = {
            "total": total,
            "blocked": blocked,
            "offset": offset,
            "connections": rows[offset : offset + limit],
            "rebalances": rebalances,
        }
        return with_gaps(result, gaps)

    def _observe_for_a_while(self) -> None:
        """Start observing this broker's requests, and stop again after `_WATCHED_MS`.

        This is used when the console of another broker polls this broker's connections.
        """
        if self._is_watched:
            return
        self._is_watched = True
        self._observer.begin()

        def end() -> None:
            self._is_watched = False
            self._observer.end()

        self._broker.clock.call_later(_WATCHED_MS, end)

    def _row(self, listener: str, connection: Connection, groups: list[WaitingGroup]) -> Json:
        clients = {header.context.client_id or "" for header in connection.known_headers.values()}
        seen = self._observer.waiting(connection)
        # The loop's clock can have a different origin than the broker's.
        idle_ms = (asyncio.get_running_loop().time() - connection.active_s) * 1000
        waiting = []
        for api_key in connection.waiting_apis:
            known = next((call for call in seen if call.context.api_key == api_key), None)
            if known is not None:
                seen.remove(known)
            since_ms = idle_ms if known is None else self._broker.clock.monotonic_ms() - known.began_ms
            api = apis.APIS.get(api_key)
            injected = self._injected_reason(api_key, connection)
            waiting.append(
                {
                    "api": "?" if api is None else api.name,
                    "ms": max(round(since_ms), 0),
                    "what": injected or self._reason(api_key, known, connection, groups),
                    "long_poll": not injected and api_key in _LONG_POLLS,
                }
            )
        return {
            "broker": self._broker.node_id,
            "id": f"{listener}-{connection.id}",
            "listener": listener,
            "client": ", ".join(sorted(clients - {""})),
            "host": connection.client_host,
            "software": " ".join(client_software(connection.greeting)).strip(),
            "apis": sorted(apis.APIS[key].name for key in connection.known_headers if key in apis.APIS),
            "idle_ms": max(round(idle_ms), 0),
            "waiting": waiting,
        }

    def _rebalance(self, group: WaitingGroup) -> Json:
        now_ms = self._broker.clock.time_ms()
        return {
            "group": group.group_id,
            "joining": group.is_joining,
            "ms": None if group.since_ms is None else max(now_ms - group.since_ms, 0),
            "timeout_ms": group.timeout_ms,
            "waiting": sorted(client for client, _ in group.waiting),
            "missing": [list(member) for member in group.missing],
        }

    # -- reasons

    def _injected_reason(self, api_key: int, connection: Connection) -> str:
        """Name the fault rule or control that holds a pending request. Returns "" if there is none."""
        faults = None if self._broker.policies is None else self._broker.policies.faults
        if faults is not None and (rule := faults.delaying.get(connection, {}).get(api_key)) is not None:
            return f"the fault rule {rule.name}"
        if faults is not None and faults.is_held(api_key):
            return "a control that has paused the clients"
        return ""

    def _reason(
        self, api_key: int, known: RequestCall | None, connection: Connection, groups: list[WaitingGroup]
    ) -> str:
        """Describe what a pending request is waiting for. Returns "" if the reason is unknown."""
        if api_key in (apis.JOIN_GROUP, apis.SYNC_GROUP):
            return _group_reason(api_key, connection, groups)
        request: Any = None if known is None else known.request
        if api_key == apis.FETCH and request is not None:
            count = len(self._broker.fetch_sessions.partitions(request.session_id))
            count = count or sum(len(topic.partitions) for topic in request.topics)
            return f"new records in {counted(count, 'partition')}, up to {request.max_wait_ms} ms" + (
                f" or until there are {request.min_bytes:,} bytes" if request.min_bytes > 1 else ""
            )
        if api_key == apis.PRODUCE:
            return self._replication_reason()
        return _LONG_POLLS.get(api_key, "")

    def _replication_reason(self) -> str:
        """Describe what a Produce request is waiting for: lagging followers, or the disk if no follower lags."""
        behind: dict[int, list[str]] = {}
        for partition in self._broker.replicas:
            replication = partition.replication
            if replication is None or partition.log.high_watermark == partition.log.log_end_offset:
                continue
            for follower in replication.followers.values():
                if follower.replica_id in partition.isr and follower.log_end_offset < partition.log.log_end_offset:
                    behind.setdefault(follower.replica_id, []).append(f"{partition.topic}-{partition.index}")
        if not behind:
            return "its write to disk"
        return "; ".join(
            f"broker {broker_id} to replicate {', '.join(names[:_LISTED])}{' …' if len(names) > _LISTED else ''}"
            for broker_id, names in sorted(behind.items())
        )


def _blocked_ms(row: Json) -> int:
    """Return how long a connection has been waiting for a request that is no long poll, or -1."""
    return max((each["ms"] for each in row["waiting"] if not each["long_poll"]), default=-1)


def _group_reason(api_key: int, connection: Connection, groups: list[WaitingGroup]) -> str:
    header = connection.known_headers.get(api_key)
    if header is None:
        return ""
    member = header.context.client_id or "", connection.client_host
    for group in groups:
        if member in group.waiting and group.is_joining is (api_key == apis.JOIN_GROUP):
            names = ", ".join(client or member_id for member_id, client in group.missing[:_LISTED])
            if not group.missing:
                return f"the end of the initial delay of group {group.group_id}"
            return f"{names} to {'rejoin' if group.is_joining else 'assign the partitions of'} group {group.group_id}"
    return ""
