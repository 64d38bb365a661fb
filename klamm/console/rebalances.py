"""The rebalances and the latest group events of all brokers. `rebalance_history.py` computes the rebalances."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final
from urllib.parse import urlencode

from klamm.console.errors import with_gaps
from klamm.console.peers import left_out
from klamm.console.rebalance_history import INTERRUPTED, RUNNING, rebalances_of, sentence
from klamm.kproto.errors import KafkaError

if TYPE_CHECKING:
    from klamm.console.parameters import Parameters
    from klamm.console.peers import Peers
    from klamm.coordinators.groups.group_events import GroupEvents
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker

Json = dict[str, Any]

_ROWS_MAX: Final = 1000


class Rebalances:
    def __init__(self, broker: Broker, peers: Peers) -> None:
        self._broker, self._peers = broker, peers
        self._computed: dict[str, tuple[int, list[Json]]] = {}
        """Each group's rebalances, with the number of the last event in them."""

    def page(self, parameters: Parameters) -> Work[Json]:
        """List the rebalances of `group`, or of the groups whose names contain `search`, newest first."""
        group, search = parameters.text("group", ""), parameters.text("search", "")
        is_local = parameters.flag("local")
        offset = parameters.number("offset", 0, high=1 << 31)
        limit = parameters.number("limit", 100, 1, 1 << 32 if is_local else _ROWS_MAX)
        rows = yield from self._own(group, search.casefold())
        total, gaps, log = len(rows), [], self._log()
        is_cut = log is not None and log.has_dropped
        warnings = [f"broker {self._broker.node_id} no longer has its oldest group events"] if is_cut else []
        if not is_local:
            query = urlencode({"group": group, "search": search, "limit": offset + limit})
            others = yield from self._peers.ask("/api/rebalances", query)
            gaps = left_out(self._broker, others, "rebalances")
            for other in others.values():
                rows += other["rebalances"]
                total += other["total"]
                warnings += other["warnings"]
        rows.sort(key=lambda row: (row["start"], row["number"]), reverse=True)
        result = {"total": total, "offset": offset, "rebalances": rows[offset : offset + limit], "warnings": warnings}
        return with_gaps(result, gaps)

    def _log(self) -> GroupEvents | None:
        return self._broker.groups.events if self._broker.has_groups else None

    def _own(self, group: str, search: str) -> Work[list[Json]]:
        log, node_id = self._log(), self._broker.node_id
        groups = {} if log is None else log.groups
        self._computed = {key: value for key, value in self._computed.items() if key in groups}
        rows: list[Json] = []
        for group_id in [key for key in groups if group in ("", key) and search in key.casefold()]:
            if not (changes := groups.get(group_id)):
                continue
            number, found = self._computed.get(group_id, (0, []))
            if number != changes[-1].number:
                number, found = changes[-1].number, []
                for row in rebalances_of([*changes]):
                    found.append(row | {"id": f"{node_id}-{row['number']}", "group": group_id})
                    yield
                self._computed[group_id] = number, found
            rows += found
            if found and found[-1]["outcome"] == RUNNING and not self._coordinates(group_id):
                rows[-1] = found[-1] | {"outcome": INTERRUPTED}
        return rows

    def _coordinates(self, group_id: str) -> bool:
        try:
            return group_id in self._broker.groups.runtime.shard(group_id).groups
        except KafkaError:
            return False

    def events(self, parameters: Parameters) -> Json:
        """Return this broker's group events since the event `after`, as rows for the activity feed."""
        parameters.flag("local")
        return self.events_after(None if parameters.text("after", "") == "" else parameters.number("after"))

    def events_after(self, number: int | None) -> Json:
        """Without a `number`, return only that of the last event."""
        if not self._broker.has_groups:
            return {"last": 0, "rows": []}
        events = self._broker.groups.events
        if number is not None and number > events.last:  # this broker has restarted
            number = 0
        new = [] if number is None else events.after(number)
        rows: list[Json] = [
            {
                "type": "group",
                "time": event.time_ms,
                "group": event.group_id,
                "text": sentence(event, event.client_id or event.member_id),
            }
            for event in new
        ]
        if number is not None and events.is_cut_after(number):
            time_ms = new[0].time_ms if new else self._broker.clock.time_ms()
            rows.insert(0, {"type": "gap", "time": time_ms, "text": "Some events of groups are left out"})
        return {"last": events.last, "rows": rows}
