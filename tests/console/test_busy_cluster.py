"""What the API does for pages that stay open while the cluster changes."""

import base64
import csv
import io
import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest
from confluent_kafka import Consumer, Producer

from compat.harness.waiting import wait_until
from klamm.client.acls import Acl
from klamm.console.acls import why_useless
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.list_groups import ListGroupsRequest
from klamm.testing import Cluster
from klamm.testing.wire import WireClient
from tests.console.running import Console


@pytest.fixture(scope="module")
def cluster():
    with Cluster(console=True, registry=True, process=False) as started:
        yield started


@pytest.fixture
def console(cluster):
    return Console({"console": cluster.console_url})


class Stream:
    def __init__(self, console, path):
        self._console, self._id, self._text = console, console.post("polls", path=path)["id"], ""

    def until(self, text):
        def has_text():
            self._text += self._console.post("polls/next", id=self._id)["events"]
            return text in self._text

        wait_until(has_text, text)
        return self._text


def test_the_activity_reads_a_recreated_topic_from_its_beginning(cluster, console):
    cluster.produce("rerun", values=["old"] * 3)
    stream = Stream(console, "/api/activity")
    stream.until("ready")
    console.post("topic/recreate", name="rerun")
    cluster.produce("rerun", "first of the rerun")
    stream.until("first of the rerun")


def test_a_followed_list_learns_of_a_flood_of_deleted_records_and_of_a_recreation(cluster, console):
    cluster.produce("followed", "old")
    stream = Stream(console, "/api/records/stream?topic=followed&follow=1&limit=1")
    stream.until("event: done")
    cluster.produce("followed", values=[*["hay"] * 999, "last"])
    events = [json.loads(each.partition("\n")[0]) for each in stream.until('"last"').split("event: new\ndata: ")[1:]]
    left_out = [int(gap.split()[0]) for event in events for gap in event["gaps"]]
    assert left_out and sum(left_out) + sum(len(event["rows"]) for event in events) == 1000
    console.post("topic/empty", name="followed")
    stream.until('starts\ndata: {"0":1001}')
    console.post("topic/recreate", name="followed")
    stream.until("event: outdated")


def test_an_open_page_leaves_a_test_s_fault_rules_alone(cluster, console):
    cluster.produce("watched", "first")
    fault = cluster.fault("error", api="Fetch", topic="watched", error="KAFKA_STORAGE_ERROR")
    stream = Stream(console, "/api/records/stream?topic=watched&follow=1")
    stream.until("event: done")
    cluster.produce("watched", "second")
    stream.until("second")
    assert fault.hits == 0
    console.ask("/api/records?topic=watched")
    assert fault.hits == 1


def test_a_recreated_topic_has_figures_of_its_own(cluster, console):
    for timestamp in 1_700_000_000_000, 1_700_000_000_001:
        console.post("topics", name="figures")
        console.post("records", topic="figures", value="a", timestamp=timestamp, allow=["retention"])
        assert console.get("topic", name="figures")["last"] == timestamp
        console.post("topic/delete", name="figures")


@pytest.mark.parametrize("rule", [{"do": "hold"}, {"do": "delay", "ms": 600_000}])
def test_a_blocked_request_names_its_fault_rule(cluster, console, rule):
    cluster.create_topic(topic := f"blocked-{rule['do']}")
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "client.id": topic})
    with cluster.fault(**rule, api="Produce", topic=topic, name="slow disk"):
        producer.produce(topic, b"a")

        def reasons():
            rows = console.get("connections", search=topic)["connections"]
            return [each["what"] for row in rows for each in row["waiting"] if each["api"] == "Produce"]

        assert wait_until(reasons) == ["the fault rule slow disk"]
    producer.flush(60)


def test_connections_have_pages_that_begin_with_the_blocked_one(cluster, console):
    cluster.create_topic("quiet")
    partitions = [FetchRequest.FetchTopic.FetchPartition(partition_max_bytes=1000)]
    topics = [FetchRequest.FetchTopic(topic="quiet", partitions=partitions)]
    names = [f"crowd-{number:03}" for number in range(230)]
    with ExitStack() as stack:
        stack.enter_context(cluster.fault("hold", api="ListGroups"))
        *polling, blocked = (
            stack.enter_context(WireClient(cluster.bootstrap_servers, client_id=each)) for each in names
        )
        for client in polling:
            client.send(FetchRequest(max_wait_ms=600_000, min_bytes=1, topics=topics), 11)
        blocked.send(ListGroupsRequest(), 0)

        def pages():
            found = [console.get("connections", search="crowd", offset=offset) for offset in (0, 200)]
            return sum(bool(row["waiting"]) for page in found for row in page["connections"]) == len(names) and found

        first, second = wait_until(pages)
    assert (first["total"], first["blocked"], len(first["connections"])) == (230, 1, 200)
    assert [row["client"] for row in first["connections"] + second["connections"]] == [names[-1], *names[:-1]]


@pytest.mark.parametrize(("partition_count", "status"), [(1, 200), (4, 409)])
def test_a_recreated_topic_keeps_its_settings_if_a_client_creates_it_first(cluster, console, partition_count, status):
    name = f"raced-{partition_count}"
    console.post("topics", name=name, partitions=3, settings={"cleanup.policy": "compact"})
    with ThreadPoolExecutor() as threads:
        with cluster.fault("hold", api="CreateTopics", side="request", client_id="klamm-console") as fault:
            body = json.dumps({"name": name}).encode()
            response = threads.submit(console.ask, "/api/topic/recreate", body, Content_Type="application/json")
            wait_until(lambda: fault.hits)
            cluster.create_topic(name, partition_count)
        assert response.result().status == status
    topic = console.get("topic", name=name)
    assert (topic["partitions"], topic["compacted"]) == (max(partition_count, 3), True)


def test_an_idle_consumer_is_not_blocked(cluster, console):
    cluster.create_topic("idle")
    config = {"bootstrap.servers": cluster.bootstrap_servers, "group.id": "idle", "client.id": "idler"}
    with closing(Consumer(config | {"group.protocol": "consumer"})) as consumer:
        consumer.subscribe(["idle"])

        def long_polls():
            consumer.poll(0.01)
            rows = console.get("connections", search="idler")["connections"]
            return {each["api"] for row in rows for each in row["waiting"] if each["long_poll"]}

        wait_until(lambda: long_polls() == {"Fetch", "ConsumerGroupHeartbeat"})


def test_a_reset_is_refused_if_its_preview_is_out_of_date(cluster, console):
    cluster.produce("shifted", values=list("abcde"))
    cluster.seek("shifter", "shifted", to=5)
    shift = {"group": "shifter", "topic": "shifted", "to": "by:-2", "previewed": {"0": 5}}
    assert console.post("group/offsets", **shift)["offsets"][0]["after"] == 3
    assert console.refusal("group/offsets", **shift)[0] == 409


def test_a_group_s_partitions_have_pages_and_can_begin_with_the_lagging_one(cluster, console):
    cluster.create_topic("wide", 5)
    cluster.seek("wide", "wide", to="earliest")
    cluster.produce("wide", "a", partition=4)
    pages = [console.get("group", id="wide", limit=2, **more) for more in ({"offset": 2}, {"sort": "lag"})]
    assert [[row["partition"] for row in page["partitions"]] for page in pages] == [[2, 3], [4, 0]]


def test_a_csv_export_has_the_added_columns(console):
    console.post("topics", name="columns")
    value = '{"a": {"b": 1.10}, "c,d": "=1"}'
    console.post("records", topic="columns", value=value, headers=[["h", "1"], ["h", "2"]])
    body = console.ask("/api/export?topic=columns&columns=value.a.b,value.c%252Cd,headers.h,key.none").body
    (row,) = csv.DictReader(io.StringIO(body.decode("utf-8-sig")))
    assert (row["value.a.b"], row["value.c,d"], row["key.none"]) == ("1.10", "'=1", "")
    assert json.loads(row["headers.h"]) == ["1", "2"]


def test_a_copy_can_pass_over_a_record_that_its_filter_cannot_decode(console):
    for name in "letters", "retries":
        console.post("topics", name=name)
    for value in '{"id": 1}', {"format": "hex", "text": "00 00 00 7f ff 02 ff"}:
        console.post("records", topic="letters", value=value)
    copy = {"topic": "letters", "to": "retries", "filter": "value.id=1", "dry_run": False}
    assert console.refusal("records/copy", **copy)[0] == 503
    assert console.post("records/copy", **copy, ignore_undecoded=True)["records"] == 1


@pytest.mark.parametrize(
    ("fields", "advice"),
    [
        ({"principal": "user:alice"}, "write User:alice"),
        ({"principal": "User: bob"}, "write User:bob"),
        ({"principal": "User:"}, "such as User:alice"),
        ({"host": "localhost"}, "such as 127.0.0.1"),
        ({"name": "ord*"}, "use the prefix ord"),
        ({"name": "*", "pattern_type": "PREFIXED"}, "use the literal name *"),
        ({"principal": "User:CN=a, O=b", "name": "*", "host": "0:0:0:0:0:0:0:1"}, ""),
        ({"host": "::1"}, "write 0:0:0:0:0:0:0:1"),
        ({"host": "2001:0DB8::A"}, "write 2001:db8:0:0:0:0:0:a"),
        ({"host": "::ffff:10.0.0.1"}, "write 10.0.0.1"),
        ({"host": "2001:db8::/32"}, ""),
        ({"principal": "Group:admins"}, ""),
    ],
)
def test_an_acl_that_matches_nothing_gets_the_right_form(fields, advice):
    reason = why_useless(Acl("TOPIC", "orders", "LITERAL", "User:alice", "*", "READ", "ALLOW")._replace(**fields))
    assert advice in reason and bool(reason) == bool(advice)


def test_a_user_without_the_permission_can_sign_in_again():
    with Cluster(secure="scram,acl", console=True, process=False) as cluster:
        console = Console({"console": cluster.console_url})

        def ask(path, user):
            return console.ask(
                path, Authorization=f"Basic {base64.b64encode(f'{user}:{user}-secret'.encode()).decode()}"
            )

        page = ask("/console/topics", "alice")
        assert page.status == 403 and b'href="../console/sign-in"' in page.body
        assert "Basic" in ask("/console/sign-in", "alice").headers["WWW-Authenticate"]
        assert b"app.js" in ask("/console/sign-in", "admin").body
        assert [ask(path, "alice").status for path in ("/api/topics", "/console/assets/app.js")] == [403, 403]
