"""The REST API's routes, and the encoding of its responses."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm.http.json_body import json_body
from klamm.http.message import Response
from klamm.http.routes import InvalidPathError, Routes
from klamm.kproto.errors import KafkaError
from klamm.rest import reading, v2, v3_acls, v3_configs, v3_groups, v3_records, v3_topics
from klamm.rest.call import RestCall
from klamm.rest.errors import RestError, from_kafka
from klamm.schemas.json_text import compact_json

if TYPE_CHECKING:
    from klamm.http.message import Request
    from klamm.runtime.reply import Reply
    from klamm.runtime.steps import Scope, Work
    from klamm.schemas.lookup import Schemas
    from klamm.server.cluster_client import ClusterClient

Operation = Callable[[RestCall], "Work[Any]"]
"""A route's handler. It returns a JSON value, a (status, JSON value) pair, or a complete `Response`."""

_NO_CONSUMERS: Final = ". klamm has no REST consumers: read with GET /topics/TOPIC/records, or with a Kafka client"
_JSON: Final = "application/json"
_CLUSTER: Final = "/v3/clusters/{cluster}"
_TOPIC: Final = "/v3/clusters/{cluster}/topics/{topic}"
_GROUP: Final = "/v3/clusters/{cluster}/consumer-groups/{group}"
_CONFIGS: Final = (f"{_TOPIC}/configs", f"{_CLUSTER}/brokers/{{broker}}/configs", f"{_CLUSTER}/broker-configs")
_OPERATIONS: Final[tuple[tuple[str, str, Operation], ...]] = (
    ("GET", "/status/ready", v2.ready),
    ("GET", "/topics", v2.topics),
    ("GET", "/topics/{topic}", v2.topic),
    ("POST", "/topics/{topic}", v2.append),
    ("GET", "/topics/{topic}/partitions", v2.partitions),
    ("GET", "/topics/{topic}/partitions/{partition}", v2.partition),
    ("POST", "/topics/{topic}/partitions/{partition}", v2.append),
    ("GET", "/topics/{topic}/partitions/{partition}/offsets", v2.offsets),
    ("GET", "/brokers", v2.brokers),
    ("GET", "/v3/clusters", v3_topics.clusters),
    ("GET", "/v3/clusters/{cluster}", v3_topics.cluster),
    ("GET", "/v3/clusters/{cluster}/brokers", v3_topics.brokers),
    ("GET", "/v3/clusters/{cluster}/brokers/{broker}", v3_topics.broker),
    ("GET", "/v3/clusters/{cluster}/topics", v3_topics.topics),
    ("POST", "/v3/clusters/{cluster}/topics", v3_topics.create_topic),
    ("GET", _TOPIC, v3_topics.topic),
    ("PATCH", _TOPIC, v3_topics.update_topic),
    ("DELETE", _TOPIC, v3_topics.delete_topic),
    ("GET", f"{_TOPIC}/partitions", v3_topics.partitions),
    ("GET", f"{_TOPIC}/partitions/{{partition}}", v3_topics.partition),
    ("GET", f"{_TOPIC}/partitions/{{partition}}/replicas", v3_topics.replicas),
    ("GET", f"{_TOPIC}/partitions/{{partition}}/replicas/{{broker}}", v3_topics.replica),
    ("GET", f"{_CLUSTER}/brokers/{{broker}}/partition-replicas", v3_topics.broker_replicas),
    ("GET", f"{_CLUSTER}/topics/-/partitions/-/reassignment", v3_topics.reassignments),
    ("GET", f"{_TOPIC}/partitions/-/reassignment", v3_topics.reassignments),
    ("GET", f"{_TOPIC}/partitions/{{partition}}/reassignment", v3_topics.reassignment),
    *(("GET", path, v3_configs.configs) for path in _CONFIGS),
    *(("POST", f"{path}:alter", v3_configs.alter_configs) for path in _CONFIGS),
    *(("GET", f"{path}/{{name}}", v3_configs.config) for path in _CONFIGS),
    *(("PUT", f"{path}/{{name}}", v3_configs.set_config) for path in _CONFIGS),
    *(("DELETE", f"{path}/{{name}}", v3_configs.reset_config) for path in _CONFIGS),
    ("GET", f"{_CLUSTER}/acls", v3_acls.search),
    ("POST", f"{_CLUSTER}/acls", v3_acls.create),
    ("DELETE", f"{_CLUSTER}/acls", v3_acls.delete),
    ("POST", f"{_TOPIC}/records", v3_records.append),
    ("GET", "/v3/clusters/{cluster}/consumer-groups", v3_groups.groups),
    ("GET", _GROUP, v3_groups.group),
    ("GET", f"{_GROUP}/consumers", v3_groups.consumers),
    ("GET", f"{_GROUP}/consumers/{{consumer}}", v3_groups.consumer),
    ("GET", f"{_GROUP}/consumers/{{consumer}}/assignments", v3_groups.assignments),
    ("GET", f"{_GROUP}/consumers/{{consumer}}/assignments/{{topic}}/partitions/{{partition}}", v3_groups.assignment),
    ("GET", f"{_GROUP}/lag-summary", v3_groups.lag_summary),
    ("GET", f"{_GROUP}/lags", v3_groups.lags),
    ("GET", f"{_GROUP}/lags/{{topic}}/partitions/{{partition}}", v3_groups.lag),
)


class RestApi:
    """The REST API's HTTP handler."""

    def __init__(self, cluster: ClusterClient, schemas: Schemas, steps: Scope) -> None:
        self._cluster, self._schemas, self._steps = cluster, schemas, steps
        self._routes: Routes[Operation] = Routes()
        for method, template, operation in _OPERATIONS:
            self._routes.add(method, template, operation)
        self._routes.add("GET", "/topics/{topic}/records", partial(reading.respond, steps))

    def __call__(self, request: Request) -> Response | Reply[Response]:
        is_v3 = request.path.startswith("/v3")
        content_type = _JSON if is_v3 or _wants_json(request) else v2.MEDIA_TYPE
        method = "GET" if request.method == "HEAD" else request.method
        try:
            route = self._routes.find(method, request.path)
        except InvalidPathError as error:
            return _failed(RestError(400, str(error)), content_type)
        if route is None:
            advice = _NO_CONSUMERS if request.path.startswith("/consumers/") else ""
            return _failed(RestError(404, f"HTTP 404 Not Found: {request.path}{advice}"), content_type)
        if route.handler is None:
            allowed = ", ".join(route.methods)
            message = f"HTTP 405 Method Not Allowed: {request.path} supports {allowed}"
            return _failed(RestError(405, message), content_type)._replace(
                headers=[("Allow", allowed.replace("GET", "GET, HEAD"))]
            )
        call = RestCall(request, route.names, self._cluster.for_user(request), self._schemas)
        return self._steps.begin(_respond(route.handler, call, content_type))


def _wants_json(request: Request) -> bool:
    """Return whether the client accepts `application/json`. This only affects the response's content type."""
    return _JSON in request.headers.get("accept", "").lower()


def _respond(operation: Operation, call: RestCall, content_type: str) -> Work[Response]:
    """Run an operation. An error gets the warnings too, because they can explain why something was not found."""
    response = yield from _run(operation, call, content_type)
    return response._replace(headers=[*response.headers, *call.warning_headers()])


def _run(operation: Operation, call: RestCall, content_type: str) -> Work[Response]:
    try:
        result = yield from operation(call)
    except RestError as error:
        return _failed(error, content_type)
    except KafkaError as error:
        return _failed(from_kafka(error), content_type)
    except UnicodeEncodeError:  # JSON can contain a lone surrogate
        return _failed(RestError(400, "Bad Request: the request has a string that is not valid Unicode"), content_type)
    if isinstance(result, Response):
        return result if result.content_type or not result.body else result._replace(content_type=content_type)
    status, tree = result if isinstance(result, tuple) else (200, result)
    return Response(status, (yield from json_body(tree)), content_type)


def _failed(error: RestError, content_type: str) -> Response:
    body = compact_json({"error_code": error.code, "message": error.message}).encode("utf-8", "replace")
    return Response(error.status, body, content_type)
