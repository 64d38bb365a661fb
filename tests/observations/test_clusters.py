"""The observations in the report and in the console, on different clusters and with an incomplete request log."""

from functools import partial

from confluent_kafka import TopicPartition

from compat.harness.waiting import wait_until
from klamm.observations import facts
from klamm.server.config.authorizer_settings import STANDARD_AUTHORIZER
from klamm.server.network import request_log
from klamm.testing import Cluster
from tests.cluster_settings import LONG_TIMEOUTS
from tests.console.running import Console, running
from tests.observations.clients import (
    KEYS,
    commit,
    consumer,
    fill,
    kinds,
    make_all_mistakes,
    new_producer,
    send,
    take,
)  # fmt: skip


def in_console(console):
    return console.get("observations")["observations"]


def test_the_console_shows_what_the_report_has_without_using_up_faults(cluster):
    console = Console({"console": cluster.console_url})
    expected = make_all_mistakes(cluster)
    assert kinds(cluster) == expected
    with cluster.fault("count", api="Fetch"):
        assert in_console(console) == cluster.report()["observations"]
        assert cluster.report()["faults"][0]["hits"] == 0
        with consumer(cluster, "mails", group_id="other") as client:
            take(client, 1)
    cluster.reset()
    assert kinds(cluster) == []
    wait_until(lambda: in_console(console) == [], "the console has forgotten them")


def test_the_console_names_a_member_while_it_is_stuck(cluster):
    console = Console({"console": cluster.console_url})
    fill(cluster, "one", 1)
    with consumer(cluster, "one", fetch_wait_max_ms=10) as client:
        for attempt in range(1, 15):
            (record,) = take(client, 1)
            if attempt == 10:  # as many as Spring's default policy makes
                assert console.get("group/stuck", id="billing") == {"texts": []}
            client.seek(TopicPartition("one", 0, 0))
        (text,) = wait_until(lambda: console.get("group/stuck", id="billing")["texts"], "the console has noticed")
        assert "app has fetched offset 0 of one-0 1" in text
        commit(client, record, 1)
        assert console.get("group/stuck", id="billing") == {"texts": []}


def test_only_the_newest_facts_are_kept(cluster, monkeypatch):
    console = Console({"console": cluster.console_url})
    fill(cluster, "one", 6)
    cluster.produce("three", records=[{"key": key, "value": "v"} for key in KEYS])
    with consumer(cluster, "one") as client:
        for record in take(client, 6):
            commit(client, record, 0)
    producer = new_producer(cluster)
    for _ in range(6):
        send(producer, "one")
    send(producer, "three", KEYS[:5])
    assert kinds(cluster) == ["commit-too-low", "key-in-two-partitions"]
    monkeypatch.setattr(facts, "_ROWS_MAX", 5)
    assert kinds(cluster) == ["key-in-two-partitions"]
    local = console.get("observations", local="true")
    assert (len(local["commits"]), len([row for row in local["writes"] if row[1] == "rdkafka"])) == (5, 5)


def test_three_brokers_in_child_processes():
    with Cluster(brokers=3, console=True, process=True, config=LONG_TIMEOUTS) as cluster:
        expected = make_all_mistakes(cluster)
        cluster.create_topic("spread", partitions=3)
        for _ in range(4):  # restarts of an application that connects to each broker for one record
            producer = new_producer(cluster)
            for index in range(3):
                send(producer, "spread", partition=index)
        assert kinds(cluster) == expected
        for node in cluster.nodes.values():
            assert in_console(Console({"console": node.urls["console"]})) == cluster.report()["observations"]


def test_a_console_without_controls_shows_keys_only_to_readers(tmp_path):
    seed = tmp_path / "seed.toml"
    rows = ", ".join(f'{{ key = "{key}", value = "v" }}' for key in KEYS)
    seed.write_text(f'[[topics]]\nname = "keyed"\npartitions = 3\nrecords = [{rows}]\n')
    settings = [f"authorizer.class.name={STANDARD_AUTHORIZER}", "allow.everyone.if.no.acl.found=true"]
    with running(tmp_path, "--seed", str(seed), *(f"--override={each}" for each in settings)) as console:
        assert in_console(console) == []
        console.bootstrap_servers = console.ready["bootstrap_servers"]
        send(new_producer(console), "keyed", KEYS)
        wait_until(lambda: [each["kind"] for each in in_console(console)] == ["key-in-two-partitions"], "it is shown")
        rule = {
            "resource_type": "TOPIC",
            "name": "keyed",
            "pattern_type": "LITERAL",
            "principal": "User:*",
            "host": "*",
        }
        console.post("acls", acls=[rule | {"operation": "DESCRIBE", "permission": "ALLOW"}])
        wait_until(lambda: in_console(console) == [], "it is hidden")


def test_an_evicted_fetch_is_not_taken_for_a_skipped_record(monkeypatch):
    """The log still has the consumer's OffsetFetch, but not its first fetch."""
    monkeypatch.setattr(request_log, "RING_BYTES", 32_000)
    monkeypatch.setattr(request_log, "_BLOCK_BYTES", 2000)
    with Cluster(topics=["one"], process=False) as cluster:
        fill(cluster, "one", 2)
        cluster.seek("billing", "one", to=1)
        with consumer(cluster, "one", fetch_wait_max_ms=1, reconnect_backoff_ms=1) as client:
            (record,) = take(client, 1)
            fetches = partial(cluster.requests, "Fetch", complete=False)
            wait_until(lambda: fetches().dropped, "the first fetch is evicted")
            with cluster.fault("lose_request", api="Fetch", times=1):
                first = fetches()[0]["connection"]
                wait_until(lambda: fetches()[0]["connection"] != first, "its connection is evicted")
                assert cluster.requests("OffsetFetch", complete=False)
                assert kinds(cluster) == []
            commit(client, record, 1)
        assert kinds(cluster) == []
