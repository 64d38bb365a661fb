"""Steady work over HTTP leaves no reference cycles: every control, and every route of each service."""

import http.client
import json
import re
import socket
from inspect import signature
from unittest.mock import MagicMock
from urllib.parse import quote, urlencode, urlsplit

import pytest

from compat.harness.waiting import wait_until
from klamm.console.api import ConsoleApi
from klamm.control.declarations import CONTROLS
from klamm.kproto.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse
from klamm.registry.operations import OPERATIONS as REGISTRY_ROUTES
from klamm.rest.api import _OPERATIONS as REST_ROUTES
from klamm.testing.wire import WireClient
from tests.garbage import probed

pytestmark = pytest.mark.posix("the cycles inside its event loop have not been examined")

SCHEMAS = {
    "AVRO": '{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}',
    "JSON": '{"type": "object", "properties": {"id": {"type": "integer"}}}',
    "PROTOBUF": 'syntax = "proto3"; message Order { int32 id = 1; }',
}


class Node:
    def __init__(self, process):
        self.process, self.check = process, process.check

    def ask(self, method, path, body=None, service="console", content_type="application/json"):
        """Send a request on a connection of its own, and return the status and the body."""
        connection = http.client.HTTPConnection(urlsplit(self.process.ready[service]).netloc, timeout=60)
        try:
            connection.request(method, path, None if body is None else json.dumps(body), {"Content-Type": content_type})
            response = connection.getresponse()
            return response.status, response.read()
        finally:
            connection.close()

    def succeed(self, *request):
        status, body = self.ask(*request)
        assert status == 200, (request, body)
        return json.loads(body)

    def control(self, name, **arguments):
        return self.succeed("POST", f"/control/{name}", arguments, "control")

    def join(self, group):
        request = ConsumerGroupHeartbeatRequest(
            group_id=group, member_id="m", rebalance_timeout_ms=1000, subscribed_topic_names=["t"], topic_partitions=[]
        )
        with WireClient(self.process.ready["bootstrap_servers"]) as client:
            wait_until(lambda: not client.ask(request, 1, ConsumerGroupHeartbeatResponse).error_code)

    def fill(self):
        """Create what the routes ask for, unless it exists."""
        self.ask("POST", "/control/create_topic", {"topic": "t", "partitions": 2}, "control")
        self.control("produce", topic="t", partition=0, values=["a", {"id": 1}], transaction="committed")
        self.control("seek", group="g", topic="t", to="earliest")
        self.succeed("POST", "/subjects/t-value/versions", {"schema": SCHEMAS["AVRO"]})


@pytest.fixture(scope="module")
def started(tmp_path_factory):
    options = ["start", "--memory", "--port", "0", "--http", "0", "--control", "0", "--log-level", "error"]
    with probed(tmp_path_factory.mktemp("node"), *options) as process:
        yield Node(process)


@pytest.fixture
def node(started):
    started.fill()
    return started


# -- controls --


def _end_transaction(node):
    pending = node.control("produce", topic="t", value="a", transaction="open")
    node.control("end_transaction", transactional_id=pending["transactional_id"], commit=False)


def _calls(*calls):
    return lambda node: [node.control(name, **arguments) for name, arguments in calls]


def _refused(name, **arguments):
    def work(node):
        assert node.ask("POST", f"/control/{name}", arguments, "control")[0] in range(400, 500)

    return work


_TOPIC = _calls(
    ("create_topic", {"topic": "new", "config": {"cleanup.policy": "compact"}}),
    ("add_partitions", {"topic": "new", "total": 2}),
    ("produce", {"topic": "new", "records": [{"key": "k", "value": "v"}] * 2}),
    ("compact", {"topic": "new"}),
    ("delete_topic", {"topic": "new"}),
)
_FAULT = _calls(("fault", {"do": "error", "api": "Produce", "error": "NOT_ENOUGH_REPLICAS"}), ("clear", {}))
CONTROL_WORK = {
    "reset": lambda node: (node.fill(), node.control("reset")),
    **dict.fromkeys(["create_topic", "add_partitions", "delete_topic", "compact"], _TOPIC),
    "delete_records": _calls(("delete_records", {"topic": "t", "partition": 0, "before": 1})),
    "produce": _calls(("produce", {"topic": "t", "value": {"id": 1}, "value_schema": "latest"})),
    "end_transaction": _end_transaction,
    "seek": _calls(("seek", {"group": "g", "topic": "t", "to": "latest"})),
    "wait": lambda node: (
        node.control("wait", topic="t", records=1),
        node.ask("POST", "/control/wait", {"group": "g", "members": 1, "timeout": "50ms"}, "control"),
    ),
    "records": _calls(("records", {"topic": "t"})),
    "expect": _calls(
        ("produce", {"topic": "expected", "value": "tea"}),
        ("expect", {"topic": "expected", "records": [{"value": "tea"}], "during": "1ms"}),
        ("delete_topic", {"topic": "expected"}),
    ),
    "recheck": _calls(("wait", {"topic": "absent", "max_records": 0}), ("recheck", {})),
    "offsets": _calls(("offsets", {"group": "g"})),
    "settlements": _calls(
        ("seek", {"group": "s", "topic": "t", "to": "latest", "type": "share"}), ("settlements", {"group": "s"})
    ),
    "requests": lambda node: (node.join("requests"), node.control("requests")),
    "events": lambda node: (node.join("events"), node.control("events", group="events")),
    "report": lambda node: (node.join("report"), node.control("report")),
    "note": _calls(("note", {"text": "a note"})),
    **dict.fromkeys(["fault", "clear"], _FAULT),
    "expel": lambda node: (node.join("expel"), node.control("expel", group="expel")),
    "rebalance": lambda node: (
        node.join("rebalance"),
        node.ask("POST", "/control/rebalance", {"group": "rebalance", "timeout": "50ms"}, "control"),
    ),
    "move": _refused("move", topic="t", partition=0, to=2),
    "recover": _calls(("node", {"id": 1, "do": "pause"}), ("recover", {})),
    "rotate_certificates": _refused("rotate_certificates"),
    "expire_sessions": _refused("expire_sessions"),
    "expire_tokens": _refused("expire_tokens"),
    "advance": _calls(("advance", {"by": "1m"})),
    "snapshot": _calls(("snapshot", {})),
}
REPLACE_THE_NODE = {"node", "outage", "end_outage", "restore"}
"""A node is one large cycle, which the periodic collection frees."""


@pytest.mark.parametrize("name", sorted(CONTROLS.keys() - REPLACE_THE_NODE))
def test_a_control(node, name):
    def work():
        CONTROL_WORK[name](node)
        node.ask("POST", f"/control/{name}", {"unknown": 1}, "control")
        if names := {"topic", "group", "transactional_id"} & set(signature(CONTROLS[name].method).parameters):
            node.ask("POST", f"/control/{name}", dict.fromkeys(names, "not there") | {"timeout": "20ms"}, "control")

    node.check(work)


# -- the console --

_CONSOLE = ConsoleApi(MagicMock(), None, None, None, MagicMock())
_PARAMETERS = {
    **{key: {"name": "t"} for key in ["/api/topic", "/api/topic/settings", "/api/topic/schemas", "/api/acls"]},
    **{key: {"topic": "t"} for key in ["/api/records", "/api/export", "/api/groups"]},
    "/api/record": {"topic": "t", "partition": 0, "offset": 1},
    "/api/transactions": {"topic": "t", "partition": 0, "offsets": 1},
    **{key: {"id": "g"} for key in ["/api/group", "/api/group/stuck"]},
    "/api/rebalances": {"group": "g"},
    "/api/broker/settings": {"id": 1},
}


@pytest.mark.parametrize("path", [*_CONSOLE._reads, "/api/export", "/api/registry/subjects", "/console/"])
def test_a_console_page(node, path):
    parameters = _PARAMETERS.get(path, {})
    query, missing = urlencode(parameters), urlencode(dict.fromkeys(parameters, 9))

    def work():
        assert node.ask("GET", f"{path}?{query}")[0] == 200
        node.ask("GET", f"{path}?{missing}")
        node.ask("GET", f"{path}?unknown=1")
        node.ask("GET", path)
        if path in _CONSOLE._reads:
            _poll(node, f"/api/live?watch={quote(f'{path}?{query}')}&watch={quote(f'{path}?{missing}')}")

    node.join("page")
    node.check(work)


def _poll(node, path):
    poll = node.succeed("POST", "/api/polls", {"path": path})
    for action in "next", "end":
        node.ask("POST", f"/api/polls/{action}", {"id": poll["id"]})


@pytest.mark.parametrize("path", [*_CONSOLE._streams, "/topics/t/records"])
def test_a_stream_whose_client_leaves(node, path):
    target = f"{path}?follow=true" + ("&topic=t&watch=/api/topics&every=250" if path in _CONSOLE._streams else "")

    def work():
        address = urlsplit(node.process.ready["console"])
        with socket.create_connection((address.hostname, address.port), 60) as client:
            client.sendall(f"GET {target} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
            assert client.recv(12) == b"HTTP/1.1 200"
        if path in _CONSOLE._streams:
            _poll(node, target)
        node.control("produce", topic="t", value="a")

    node.check(work)


@pytest.mark.parametrize("path", _CONSOLE._changes)
def test_a_change_in_the_console(node, path):
    def work():
        node.fill()
        body = {"name": "t", "topic": "t", "group": "g", "to": "latest", "value": {"text": "a"}, "acls": []}
        node.ask("POST", path, body | ({"partitions": 3} if "topic" in path else {}))
        node.ask("POST", path, {"name": "new", "topic": "none", "group": "none"})
        node.ask("POST", path, [])

    node.check(work)


# -- the REST API, the registry and the metrics --


def _ask_route(node, method, template, body, **names):
    """Ask for what exists, and then for what does not, with a wrong body."""
    for known, sent in (names, body), ({"cluster": names.get("cluster")}, {}):
        path = re.sub(r"{(\w+)}", lambda match, known=known: known.get(match[1], "9"), template)
        media_type = "application/vnd.kafka.json.v2+json" if path.startswith("/topics") else "application/json"
        status, text = node.ask(method, path, None if method in ("GET", "DELETE") else sent, content_type=media_type)
        assert status < 500, text


@pytest.mark.parametrize("method", sorted({route[0] for route in REST_ROUTES}))
def test_the_rest_routes(node, method):
    names = {"cluster": node.process.ready["cluster_id"], "topic": "t", "partition": "0", "broker": "1", "group": "r"}
    bodies = {
        "append": {"records": [{"value": 1}]},
        "create_topic": {"topic_name": "t"},
        "update_topic": {"partitions_count": 3},
        "set_config": {"value": "100000"},
        "alter_configs": {"data": [{"name": "retention.ms", "value": "100000"}]},
    }

    def work():
        node.fill()
        for template, operation in reversed([route[1:] for route in REST_ROUTES if route[0] == method]):
            body = {"value": {"data": 1}} if template.endswith("records") else bodies.get(operation.__name__, {})
            _ask_route(node, method, template, body, **names, name="retention.ms", consumer="m")

    node.join("r")
    node.check(work)


@pytest.mark.parametrize("kind", SCHEMAS)
def test_the_registry_routes_and_records_with_a_schema(node, kind):
    def work():
        schema = {"schema": SCHEMAS[kind], "schemaType": kind}
        number = node.succeed("POST", f"/subjects/{kind}-value/versions", schema)["id"]
        node.ask("POST", f"/subjects/{kind}-value/versions", schema | {"schema": "{"})
        node.control("produce", topic=kind, value={"id": 1}, value_schema="latest")
        node.ask("POST", "/control/produce", {"topic": kind, "value": {"id": "a"}, "value_schema": "latest"}, "control")
        node.succeed("GET", f"/api/records?topic={kind}")
        for method, template, _ in sorted(REGISTRY_ROUTES, key=lambda route: route[0] == "DELETE"):
            body = {"compatibility": "FULL", "mode": "READWRITE"} if method == "PUT" else schema
            _ask_route(node, method, template, body, subject=f"{kind}-value", version="latest", id=str(number))

    node.control("create_topic", topic=kind)
    node.check(work)


@pytest.mark.parametrize("path", ["/metrics", "/metrics/grafana.json"])
def test_the_metrics(node, path):
    def work():
        node.join("metrics")
        assert node.ask("GET", path)[0] == 200

    node.check(work)
