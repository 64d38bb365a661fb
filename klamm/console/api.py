"""The console's HTTP API and pages."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import parse_qsl

from klamm.console import acls, brokers, changes, groups
from klamm.console.activity import Activity
from klamm.console.assets import page_response
from klamm.console.cluster import CLIENT_ID, WATCHING_CLIENT_ID, Cluster
from klamm.console.connections import Connections
from klamm.console.errors import ConsoleError, for_page, require_complete, with_gaps
from klamm.console.event_stream import EventStream, Writer, streamed
from klamm.console.guard import JSON_TYPE, error_response, for_registry
from klamm.console.live import WATCHED_MAX, Watched, keep_up_to_date
from klamm.console.overview import overview
from klamm.console.parameters import Parameters, body_of, query_of
from klamm.console.polls import Polls
from klamm.console.rebalances import Rebalances
from klamm.console.records import transactions
from klamm.console.records.api import Records
from klamm.console.records.producing import Producing
from klamm.console.request_observer import RequestObserver
from klamm.console.sign_in import sign_in_response
from klamm.console.topics import Topics
from klamm.http.json_body import json_body
from klamm.http.message import Response
from klamm.kproto.errors import KafkaError
from klamm.metadata.controller.topic_names import SCHEMAS_TOPIC
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Scope
from klamm.schemas.lookup import Schemas
from klamm.server.cluster_client import context_of
from klamm.server.security import permissions
from klamm.server.security.permissions import Resource, ResourceType, authorizer_of, log_denial
from klamm.system.collector import without_frames

if TYPE_CHECKING:
    from klamm.console.observations import Observations
    from klamm.console.peers import Peers
    from klamm.http.message import Handler, Request
    from klamm.runtime.network import Network
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker

_UNCACHED: Final = [("Cache-Control", "no-store")]

Operation = Callable[[Parameters], Any]
"""A route's handler. It returns a JSON value, or a generator (`Work`) that produces one."""


class ConsoleApi:
    """The console's HTTP handler. `registry` is the Schema Registry's handler, or None if no registry runs."""

    def __init__(
        self,
        broker: Broker,
        network: Network,
        peers: Peers,
        registry: Handler | None,
        observations: Observations,
    ) -> None:
        self._registry, self._observations = registry, observations
        self._steps = Scope(broker.runtime.steps)
        self.cluster = cluster = Cluster(broker, WATCHING_CLIENT_ID)
        self._acting = Cluster(broker, CLIENT_ID)
        self._schemas = Schemas(registry, broker.runtime)
        self._polls = Polls(broker.clock, broker.entropy)
        self._observer = RequestObserver(broker)
        self._topics = topics = Topics(cluster)
        connections = Connections(broker, self._observer, peers)
        self._records = Records(self._acting, cluster, self._schemas)
        producing = Producing(self._schemas)
        rebalances = Rebalances(broker, peers)
        self.activity = Activity(cluster, self._schemas, self._observer, rebalances, peers)

        for_user, watching = _routes_with(self._acting), _routes_with(cluster)
        self._reads: dict[str, Operation] = {
            "/api/cluster": lambda parameters: overview(cluster, registry is not None),
            "/api/topics": topics.page,
            "/api/topic": topics.describe,
            "/api/topic/settings": topics.settings,
            "/api/topic/schemas": partial(self._reading_schemas, producing.schemas),
            "/api/records": self._records.page,
            "/api/record": self._records.one,
            "/api/groups": watching(groups.page),
            "/api/group": watching(groups.describe),
            "/api/group/stuck": watching(observations.stuck_members),
            "/api/rebalances": rebalances.page,
            "/api/activity/groups": rebalances.events,
            "/api/connections": connections.page,
            "/api/observations": observations.page,
            "/api/transactions": watching(transactions.outcomes),
            "/api/brokers": watching(brokers.page),
            "/api/broker/settings": watching(brokers.settings),
            "/api/acls": watching(acls.page),
        }
        self._changes: dict[str, Operation] = {
            "/api/records": for_user(producing.produce),
            "/api/records/encode": for_user(producing.encode),
            "/api/records/copy": self._records.copy,
            "/api/topics": for_user(changes.create_topic),
            "/api/topic/delete": for_user(changes.delete_topic),
            "/api/topic/empty": for_user(changes.empty_topic),
            "/api/topic/recreate": for_user(changes.recreate_topic),
            "/api/topic/partitions": for_user(changes.add_partitions),
            "/api/topic/settings": for_user(changes.configure_topic),
            "/api/group/offsets": for_user(changes.reset_offsets),
            "/api/group/forget": for_user(changes.forget_topic),
            "/api/group/delete": for_user(changes.delete_group),
            "/api/acls": for_user(acls.create),
            "/api/acls/delete": for_user(acls.delete),
        }
        self._polling: dict[str, Operation] = {
            "/api/polls": self._begin_poll,
            "/api/polls/next": self._polls.next,
            "/api/polls/end": self._polls.end,
        }
        self._streams: dict[str, Operation] = {
            "/api/live": self._live,
            "/api/records/stream": self._records.stream,
            "/api/activity": self.activity.stream,
        }
        """Each of these checks its request, and returns the stream's `Writer`."""

    def close(self) -> None:
        self._steps.close()
        self._polls.close()
        self._observations.close()
        self.cluster.close()
        self._acting.close()

    def __call__(self, request: Request) -> Response | Reply[Response]:
        path = request.path
        if not path.startswith("/api/"):
            return sign_in_response(self.cluster.broker, request) or page_response(request)
        try:
            if (inner := for_registry(request)) is not None:
                if self._registry is None:
                    raise ConsoleError(404, "there is no Schema Registry; start klamm with --registry")
                return self._registry(inner)
            if (refusal := self._wrong_target(request)) is not None:
                return refusal
            if request.method == "POST":
                operation = self._polling.get(path) or partial(self._change, self._changes[path])
                work = _json(partial(self._with_body, operation), query_of(request))
                return self._steps.begin(_or_error(work, is_change=path in self._changes))
            if path in self._streams:
                return self._steps.begin(_or_error(self._stream(request)))
            if path == "/api/export":
                return self._steps.begin(_or_error(self._records.export(self._steps, query_of(request))))
            return self._steps.begin(_or_error(_json(partial(_read, self._reads[path]), query_of(request))))
        except ConsoleError as error:
            return error_response(error.status, error.message)

    def _wrong_target(self, request: Request) -> Response | None:
        path = request.path
        methods = ["GET", "HEAD"] if path in self._reads or path in self._streams or path == "/api/export" else []
        methods += ["POST"] if path in self._changes or path in self._polling else []
        if not methods:
            return error_response(404, f"{path} is not part of this API")
        if request.method in methods:
            return None
        refusal = error_response(405, f"{path} supports {', '.join(methods)}, not {request.method}")
        return refusal._replace(headers=[*refusal.headers, ("Allow", ", ".join(methods))])

    def _with_body(self, operation: Operation, parameters: Parameters) -> Work[Any]:
        parameters.refuse_unused()  # those of the query string
        request = parameters.request
        body = yield from self._schemas.aside(partial(body_of, request), len(request.body))
        return (yield from _executed(operation, body))

    def _change(self, operation: Operation, parameters: Parameters) -> Work[Any]:
        try:
            return (yield from _executed(operation, parameters))
        finally:
            self._topics.outdate()

    def _reading_schemas(self, operation: Operation, parameters: Parameters) -> Any:
        """Run an operation if the user may read the registry.

        `ConsoleService.needs` cannot check that, because `/api/live` and `/api/polls` also lead here.
        """
        authorizer, context = authorizer_of(self.cluster.broker), context_of(parameters.request)
        read, topic = permissions.Operation.READ, Resource(ResourceType.TOPIC, SCHEMAS_TOPIC)
        if self._registry is not None and authorizer is not None and authorizer.refused(context, read, (topic,)):
            log_denial(context, read, topic)
            raise ConsoleError(403, f"{context.principal} needs the right to READ on TOPIC {SCHEMAS_TOPIC}")
        return operation(parameters)

    # -- streams

    def _stream(self, request: Request) -> Work[Response]:
        return streamed(self._steps, (yield from _executed(self._streams[request.path], query_of(request))))

    def _begin_poll(self, parameters: Parameters) -> Any:
        path, _, query = parameters.text("path").partition("?")
        if path not in self._streams:
            raise ConsoleError(400, f"path must be that of a stream: {', '.join(self._streams)}")
        request = parameters.request._replace(method="GET", path=path, query=query)
        opening = partial(_executed, self._streams[path], query_of(request))

        def write(stream: EventStream) -> Work[None]:  # opening can be slow, and a poll must not wait
            yield from (yield from opening())(stream)

        begin = streamed(self._steps, write).stream
        assert begin is not None
        return self._polls.begin(request.principal, begin)

    def _live(self, parameters: Parameters) -> Writer:
        request = parameters.request
        pairs = parse_qsl(request.query, keep_blank_values=True)
        paths = [value for name, value in pairs if name == "watch"]
        if not 0 < len(paths) <= WATCHED_MAX:
            raise ConsoleError(400, f"watch must be given once to {WATCHED_MAX} times, each with a path of this API")
        every_ms = parameters.number("every", 2000, 250, 60_000)
        watched = [self._watched(path, request) for path in paths]
        return lambda stream: keep_up_to_date(self.cluster, stream, watched, every_ms)

    def _watched(self, address: str, request: Request) -> Watched:
        path, _, query = address.partition("?")
        operation = self._reads.get(path)
        if operation is None:
            raise ConsoleError(400, f"{path} cannot be watched")
        parameters = Parameters(dict(reversed(parse_qsl(query, keep_blank_values=True))), request)
        observes = path == "/api/connections"
        return Watched(
            lambda: _read(operation, parameters),
            self._observer.begin if observes else _nothing,
            self._observer.end if observes else _nothing,
        )


def _or_error(work: Work[Response], *, is_change: bool = False) -> Work[Response]:
    try:
        return (yield from work)
    except (ConsoleError, KafkaError) as error:
        shown = for_page(without_frames(error), is_change=is_change)
        status, body = shown.status, shown.body
    except UnicodeEncodeError:  # JSON can contain a lone surrogate
        status, body = 400, {"error": "the request contains a string that is not valid Unicode"}
    return Response(status, (yield from json_body(body)), JSON_TYPE, _UNCACHED)


def _json(operation: Operation, parameters: Parameters) -> Work[Response]:
    value = yield from _executed(operation, parameters)
    parameters.refuse_unused()
    return Response(200, (yield from json_body(value)), JSON_TYPE, _UNCACHED)


def _read(operation: Operation, parameters: Parameters) -> Work[Any]:
    allowed = parameters.allowed_gaps()
    return require_complete((yield from _executed(operation, parameters)), allowed)


def _routes_with(cluster: Cluster) -> Callable[[Callable[[Cluster, Parameters], Work[Any]]], Operation]:
    return lambda function: partial(_for_user, cluster, function)


def _for_user(
    cluster: Cluster, function: Callable[[Cluster, Parameters], Work[Any]], parameters: Parameters
) -> Work[Any]:
    """Run a route with a client that acts as the requesting user, and add what the client has left out."""
    gaps: list[str] = []
    client = cluster.for_user(parameters.request).warning_to(gaps.append)
    return with_gaps((yield from _executed(partial(function, client), parameters)), gaps)


def _executed(operation: Operation, parameters: Parameters) -> Work[Any]:
    result = operation(parameters)
    return (yield from result) if hasattr(result, "send") else result


def _nothing() -> None:
    pass
