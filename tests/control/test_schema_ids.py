"""A schema id that a client has cached means the same schema after `reset` and `restore`."""

import json
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest

from klamm.testing import Cluster


def call(cluster, path, body=None):
    url, headers = cluster.registry_url.split(",")[-1] + path, {"Content-Type": "application/json"}
    try:
        with urlopen(Request(url, body and json.dumps(body).encode(), headers)) as response:
            return json.load(response)
    except HTTPError as error:
        with error:
            return error.code


def register(cluster, subject, schema, **more):
    return call(cluster, f"/subjects/{subject}/versions", {"schema": json.dumps(schema), **more})["id"]


def record(name, **fields):
    return {"type": "record", "name": name, "fields": [{"name": key, "type": kind} for key, kind in fields.items()]}


@pytest.mark.parametrize(
    ("control", "options"),
    [
        ("reset", {}),
        ("restore", {}),
        ("reset", {"brokers": 3}),
        ("reset", {"process": True}),
    ],
)
def test_a_schema_keeps_its_id_and_no_other_gets_it(control, options):
    with Cluster(registry=True, **options) as cluster:
        arguments = cluster.snapshot() if control == "restore" else {}
        assert [register(cluster, "a", "int"), register(cluster, "b", "long")] == [1, 2]
        for _ in range(2):
            cluster.control(control, **arguments)
        cluster.nodes[1].restart()
        assert call(cluster, "/subjects") == []
        assert call(cluster, "/schemas/ids/1")["schema"] == '"int"'
        assert [register(cluster, "a", "string"), register(cluster, "c", "long")] == [3, 2]


def test_a_reference_to_another_schema_makes_another_schema():
    with Cluster(registry=True) as cluster:

        def register_order(money):
            register(cluster, "money", money)
            references = [{"name": "Money", "subject": "money", "version": 1}]
            return register(cluster, "order", record("Order", price="Money"), references=references)

        first = register_order(record("Money", cents="long"))
        cluster.reset()
        assert register_order(record("Money", cents="long")) == first
        cluster.reset()
        assert register_order(record("Money", days="long")) != first
        assert call(cluster, f"/schemas/ids/{first}") == 404
