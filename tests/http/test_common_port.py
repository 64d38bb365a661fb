"""All services on one port, as programs and browsers see them."""

import gzip
import json
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection

import pytest

from klamm.metrics import service as metrics
from klamm.testing import Cluster

PAGE = "text/html,application/xhtml+xml,application/xml;q=0.9,image/avif,*/*;q=0.8"
JAVA = "text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2"
FRONT_END = "http://localhost:3000"


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    options = {"http_origins": [FRONT_END], "http_hosts": ["ui.example"]}
    with Cluster(brokers=2, http=True, control=True, process=False, topics=["orders"], **options) as started:
        yield started


def ask(url, method, path, body=None, **headers):
    with closing(HTTPConnection(url.split("/")[2], timeout=30)) as connection:
        connection.request(method, path, body, {name.replace("_", "-"): text for name, text in headers.items()})
        response = connection.getresponse()
        return response.status, response.headers, response.read()


def test_a_browser_is_sent_to_the_console(cluster):
    status, headers, _ = ask(cluster.rest_url, "GET", "/", Accept=PAGE)
    assert (status, headers["Location"], "Accept" in headers.get_all("Vary")) == (302, "console/", True)
    for accept in ("*/*", "application/json", JAVA):
        assert ask(cluster.rest_url, "GET", "/", Accept=accept)[::2] == (200, b"{}")


@pytest.mark.parametrize("path", ["/subjects", "/topics", "/topics/orders/records", "/metrics", "/api/topics"])
def test_allowed_sites_on_every_broker(cluster, path):
    for node in cluster.nodes.values():
        url = node.urls["rest"]
        status, headers, _ = ask(url, "GET", path, Origin=FRONT_END, Sec_Fetch_Site="cross-site")
        assert (status, headers.get_all("Access-Control-Allow-Origin")) == (200, [FRONT_END])
        assert ask(url, "OPTIONS", path, Origin=FRONT_END, Access_Control_Request_Method="POST")[0] == 204
        for host, expected in (("ui.example", 200), ("localhost:1", 200), ("other.example", 403)):
            assert ask(url, "GET", path, Host=host, Origin=f"http://{host}", User_Agent="Mozilla/5.0")[0] == expected


def test_no_page_may_use_the_controls(cluster):
    assert ask(cluster.control_url, "GET", "/control", Origin=FRONT_END)[0] == 403
    assert ask(cluster.control_url, "GET", "/control", Host="ui.example", User_Agent="Mozilla/5.0")[0] == 200


def test_a_wrong_method_gets_the_right_ones(cluster):
    for url, path, allowed in (
        (cluster.rest_url, "/topics/orders", "GET, HEAD, POST"),
        (cluster.rest_url, "/metrics", "GET, HEAD"),
        (cluster.control_url, "/control", "GET, HEAD"),
        (cluster.control_url, "/control/reset", "POST"),
    ):
        status, headers, _ = ask(url, "PUT", path)
        assert (status, headers["Allow"]) == (405, allowed)


def test_compressed_requests_on_every_broker(cluster):
    body = gzip.compress(json.dumps({"schema": '"long"'}).encode())
    headers = {"Content_Encoding": "gzip", "Content_Type": "application/json"}
    for node in cluster.nodes.values():
        status, _, text = ask(node.urls["registry"], "POST", "/subjects/s/versions", body, **headers)
        assert (status, json.loads(text)["id"]) == (200, 1)


@pytest.mark.parametrize("is_streamed", [False, True])
def test_compressed_metrics(cluster, monkeypatch, is_streamed):
    if is_streamed:
        monkeypatch.setattr(metrics, "_STREAMED_FROM", -1)
    accept = "application/openmetrics-text"
    _, headers, body = ask(cluster.metrics_url, "GET", "/metrics", Accept=accept, Accept_Encoding="gzip")
    assert (headers["Content-Encoding"], "Content-Length" not in headers) == ("gzip", is_streamed)
    assert gzip.decompress(body).endswith(b"\n# EOF\n")
    _, headers, body = ask(cluster.metrics_url, "GET", "/metrics", Accept=accept)
    assert (headers["Content-Encoding"], body[-6:]) == (None, b"# EOF\n")


def test_errors_name_the_arguments():
    with pytest.raises(ValueError, match=r"^http_hosts: 'a:1' is not valid"):
        Cluster(http=True, http_hosts=["a:1"])
