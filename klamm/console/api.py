"""The console's HTTP API and pages."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qsl

from klamm.console import changes, groups
from klamm.console.activity import Activity
from klamm.console.assets import page_response
from klamm.console.cluster import Cluster
from klamm.console.connections import Connections
from klamm.console.errors import ConsoleError, for_page
from klamm.console.event_stream import EventStream, streamed
from klamm.console.guard import JSON_TYPE, error_response, for_registry
from klamm.console.live import WATCHED_MAX, Watched, keep_up_to_date
from klamm.console.overview import overview
from klamm.console.parameters import Parameters, body_of, query_of
from klamm.console.producing import Producing
from klamm.console.rebalances import Rebalances
from klamm.console.record_filter import parse_filter
from klamm.console.records import Records
from klamm.console.request_observer import RequestObserver
from klamm.console.schemas import Schemas
from klamm.console.topics import Topics
from klamm.http.json_body import json_body
from klamm.http.message import Response
from klamm.kproto.errors import KafkaError
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Scope

if TYPE_CHECKING:
    from klamm.console.peers import Peers
    from klamm.http.message import Handler, Request
    from klamm.runtime.network import Network
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker

Operation = Callable[[Parameters], Any]
"""Returns a JSON value, or the work for one."""


class ConsoleApi:
    """A handler for the HTTP server. `registry` is that of the Schema Registry, if there is one."""

    def __init__(
        self,
        broker: Broker,
        network: Network,
        peers: Peers,
        registry: Handler | None,
    ) -> None:
        self._registry = registry
        self._steps = Scope(broker.runtime.steps)
        self.cluster = cluster = Cluster(broker)
        self._schemas = Schemas(registry, broker.runtime)
        self._observer = RequestObserver(broker)
        self._topics = topics = Topics(cluster)
        connections = Connections(broker, self._observer, peers)
        self._records = Records(cluster, self._schemas)
        rebalances = Rebalances(cluster, peers)
        self.activity = Activity(cluster, self._schemas, self._observer, rebalances, peers)

        def for_user(function: Callable[[Cluster, Parameters], Work[Any]]) -> Operation:
            return lambda parameters: function(cluster.for_user(parameters.request), parameters)

        self._reads: dict[str, Operation] = {
            "/api/cluster": lambda parameters: overview(cluster, registry is not None),
            "/api/topics": topics.page,
            "/api/topic": topics.describe,
            "/api/topic/settings": topics.settings,
            "/api/records": self._records.page,
            "/api/record": self._records.one,
            "/api/groups": for_user(groups.page),
            "/api/group": for_user(groups.describe),
            "/api/rebalances": rebalances.page,
            "/api/connections": connections.page,
        }
        self._changes: dict[str, Operation] = {
            "/api/records": for_user(Producing(self._schemas).produce),
            "/api/topics": for_user(changes.create_topic),
            "/api/topic/delete": for_user(changes.delete_topic),
            "/api/topic/empty": for_user(changes.empty_topic),
            "/api/topic/recreate": for_user(changes.recreate_topic),
            "/api/topic/partitions": for_user(changes.add_partitions),
            "/api/topic/settings": for_user(changes.configure_topic),
            "/api/group/offsets": for_user(changes.reset_offsets),
            "/api/group/forget": for_user(changes.forget_topic),
            "/api/group/delete": for_user(changes.delete_group),
        }
        self._streams: dict[str, Callable[[EventStream, Request], Work[None]]] = {
            "/api/live": self._live,
            "/api/records/stream": lambda stream, request: self._records.stream(stream, query_of(request)),
            "/api/activity": self._show_activity,
        }

    def close(self) -> None:
        self._steps.close()
        self.cluster.close()

    def __call__(self, request: Request) -> Response | Reply[Response]:
        path = request.path
        if not path.startswith("/api/"):
            return page_response(request)
        try:
            if (inner := for_registry(request)) is not None:
                if self._registry is None:
                    raise ConsoleError(404, "there is no Schema Registry; start klamm with --registry")
                return self._registry(inner)
            if request.method == "POST":
                operation = self._changes.get(path)
                changing = None if operation is None else partial(self._change, operation)
                return self._respond(changing, path, lambda: body_of(request))
            if path in self._streams:
                write = self._streams[path]
                return streamed(self._steps, lambda stream: write(stream, request))
            if path == "/api/export":
                return self._records.export(self._steps, query_of(request))
            return self._respond(self._reads.get(path), path, lambda: query_of(request))
        except ConsoleError as error:
            return error_response(error.status, error.message)

    def _respond(
        self, operation: Operation | None, path: str, parameters: Callable[[], Parameters]
    ) -> Response | Reply[Response]:
        if operation is None:
            return error_response(404, f"{path} is not part of this API, or does not support the method")
        return self._steps.begin(self._run(operation, parameters()))

    def _run(self, operation: Operation, parameters: Parameters) -> Work[Response]:
        try:
            value = yield from _executed(operation, parameters)
        except (ConsoleError, KafkaError) as error:
            shown = for_page(error)
            return error_response(shown.status, shown.message)
        except UnicodeEncodeError:  # JSON can have half of a surrogate pair
            return error_response(400, "the request has a text that is not valid Unicode")
        return Response(200, (yield from json_body(value)), JSON_TYPE, [("Cache-Control", "no-store")])

    def _change(self, operation: Operation, parameters: Parameters) -> Work[Any]:
        try:
            return (yield from _executed(operation, parameters))
        finally:
            self._topics.outdate()

    # -- streams

    def _live(self, stream: EventStream, request: Request) -> Work[None]:
        pairs = parse_qsl(request.query, keep_blank_values=True)
        paths = [value for name, value in pairs if name == "watch"]
        if not 0 < len(paths) <= WATCHED_MAX:
            raise ConsoleError(400, f"watch must be given once to {WATCHED_MAX} times, each with a path of this API")
        every_ms = query_of(request).number("every", 2000, 250, 60_000)
        watched = [self._watched(path, request) for path in paths]
        return (yield from keep_up_to_date(self.cluster, stream, watched, every_ms))

    def _watched(self, address: str, request: Request) -> Watched:
        path, _, query = address.partition("?")
        operation = self._reads.get(path)
        if operation is None:
            raise ConsoleError(400, f"{path} cannot be watched")
        parameters = Parameters(dict(reversed(parse_qsl(query, keep_blank_values=True))), request)
        observes = path == "/api/connections"
        return Watched(
            lambda: _executed(operation, parameters),
            self._observer.begin if observes else _nothing,
            self._observer.end if observes else _nothing,
        )

    def _show_activity(self, stream: EventStream, request: Request) -> Work[None]:
        parameters = query_of(request)
        return (yield from self.activity.stream(stream, parameters, parse_filter(parameters.text("filter", ""))))


def _executed(operation: Operation, parameters: Parameters) -> Work[Any]:
    result = operation(parameters)
    return (yield from result) if hasattr(result, "send") else result


def _nothing() -> None:
    pass
