"""What goes out comes back the same, also if the route is interrupted and its advice is followed."""

import json
import random
import signal
import threading

import pytest

from compat.features.commands.in_process import klamm
from compat.harness.waiting import wait_until
from klamm.client.blocking import Client, Unreachable
from klamm.launch.seed_file import read_seed
from klamm.record_tools.number_sets import NumberSet
from klamm.testing import Cluster
from tests.cli.interruption_judge import judge_interruptions
from tests.cli.route_judge import judge_all
from tests.console.running import Console

MORE_SEEDS = [pytest.param(seed, marks=pytest.mark.soak("takes a minute")) for seed in range(10, 22)]


@pytest.fixture(scope="module")
def running():
    with Cluster(http=True) as cluster:
        yield cluster


@pytest.fixture
def cluster(running, monkeypatch):
    monkeypatch.setenv("KLAMM_BOOTSTRAP_SERVER", running.bootstrap_servers)
    return running


def values_in(cluster, topic):
    return [each.value.decode() for each in cluster.records(topic)]


def lines_of(rows):
    return "".join(f"{json.dumps(row)}\n" for row in rows)


@pytest.mark.parametrize("seed", [1, 2, *MORE_SEEDS])
def test_round_trips(cluster, seed, tmp_path):
    assert judge_all(cluster, seed, tmp_path) == {}


@pytest.mark.parametrize("seed", [3, *MORE_SEEDS])
def test_the_advice_after_an_interruption(cluster, seed):
    assert judge_interruptions(cluster, 100 + seed, point_count=1 if seed < 10 else 3) == {}


def test_number_sets_agree_with_python_sets():
    chance = random.Random(1)
    for _ in range(200):
        numbers, removed = (set(chance.sample(range(30), chance.randint(1, 25))) for _ in range(2))
        start, stop = chance.randint(0, 15), chance.randint(10, 30)
        left = NumberSet.parse(str(NumberSet.of(numbers))).within(start, stop).without(removed)
        assert {each for each in range(40) if each in left} == (numbers - removed) & set(range(start, stop))


@pytest.mark.parametrize(
    ("words", "reason"),
    [
        ("produce t --lines 5-2", "ends before it begins"),
        ("produce t --lines 0-2", "counted from 1"),
        ("produce t --lines 1,,2", "not a number or a range"),
        ("copy a b --source-offsets 5-9", "not a partition with offsets"),
        ("copy a b --source-offsets 0:1/0:2", "listed twice"),
        ("copy a b --source-offsets 0:1 --partition 1", "not among the chosen"),
    ],
)
def test_invalid_ranges(cluster, words, reason):
    done = klamm(*words.split())
    assert done.status == 2 and reason in done.err


def test_produce_stops_again_while_it_goes_on(cluster):
    cluster.create_topic("picky", config={"max.message.bytes": 200})
    text = f"a\n{'x' * 300}\nb\n{'y' * 300}\nc\n"
    assert klamm("produce", "picky", stdin=text).err.splitlines()[1:] == [
        "klamm: 1 record produced",
        "klamm: to go on with the same lines in the same order, repeat the command with --lines 2-",
    ]
    assert klamm("produce", "picky", "--lines", "3-", stdin=text).err.endswith("--lines 4-\n")
    assert klamm("produce", "picky", "--lines", "5-", stdin=text) == (0, "picky: 1 record produced\n", "")
    assert values_in(cluster, "picky") == ["a", "b", "c"]


def test_a_reversal_late_in_an_export_is_refused(cluster):
    rows = [
        {"topic": "t", "partition": 0, "offset": offset, "value": "x", "value_kind": "text"}
        for offset in (*range(1200), 7)
    ]
    done = klamm("produce", "late", "--json", stdin=lines_of(rows))
    assert done.status == 1 and "--allow order" in done.err


def test_a_faithful_round_trip_has_no_warning(cluster, tmp_path, caplog):
    cluster.create_topic("tidy", 3)
    klamm("produce", "tidy", "-K", ":", stdin="".join(f"key-{number}:x\n" for number in range(30)))
    printed = klamm("consume", "tidy", "--exit", "--json")
    with Cluster(topics={"tidy": 3}) as other:
        restored = klamm("produce", "tidy", "--json", "-b", other.bootstrap_servers, stdin=printed.out)
    (tmp_path / "seed").write_text(printed.out)
    with Cluster(seed=tmp_path / "seed"):
        assert (printed.err, restored.err, "partitions" in caplog.text) == ("", "", False)


def test_an_import_follows_a_target_that_has_another_partitioner(cluster):
    keyed = "".join(f"key-{number}:x\n" for number in range(30))
    for topic, partitioner in {"by-java": "java", "also-java": "java", "by-rd": "librdkafka"}.items():
        cluster.create_topic(topic, 3)
        klamm("produce", topic, "-K", ":", "--partitioner", partitioner, stdin=keyed)
    lines = klamm("consume", "by-java", "--exit", "--json").out
    assert klamm("produce", "also-java", "--json", stdin=lines).err == ""
    cluster.fault("error", api="Fetch", topic="by-rd", error="TOPIC_AUTHORIZATION_FAILED")
    assert klamm("produce", "by-rd", "--json", stdin=lines).status == 0
    assert klamm("consume", "by-rd", "--exit").status == 1  # the lookup has not used up the rule
    assert len({(each.key, each.partition) for each in cluster.records("by-rd")}) == 30


def test_offsets_without_partitions_are_not_a_reversal(cluster):
    lines = lines_of({"offset": offset, "value": "x"} for offset in (0, 1, 0, 1))
    assert klamm("produce", "merged", "--json", stdin=lines).err == ""


def test_consume_names_the_offsets_that_were_deleted_before_it_read_them(cluster):
    klamm("produce", "overtaken", stdin="a\nb\nc\n")
    klamm("consume", "overtaken", "--group", "slow", "--from-beginning", "--max-messages", "1")
    klamm("topics", "delete-records", "overtaken", "--before", "2")
    done = klamm("consume", "overtaken", "--group", "slow", "--exit")
    assert done == (0, "c\n", "klamm: overtaken-0 has no offset 1, so reading goes on at 2\n")


def test_consume_works_without_the_connection_for_its_warning(cluster, monkeypatch):
    def refuse(*_):
        raise Unreachable("too many connections")

    klamm("produce", "crowded", stdin="a\n")
    monkeypatch.setattr(Client, "for_lookups", refuse)
    assert klamm("consume", "crowded", "--exit") == (0, "a\n", "")


def test_produce_leaves_an_ignored_signal_ignored(cluster, monkeypatch):
    def interrupted_input():
        yield b"a\n"
        signal.raise_signal(signal.SIGINT)
        yield b"b\n"

    monkeypatch.setattr("klamm.cli.commands.produce.input_chunks", interrupted_input)
    handler = signal.signal(signal.SIGINT, signal.SIG_IGN)  # as for a script's background job
    try:
        assert klamm("produce", "background") == (0, "background: 2 records produced\n", "")
    finally:
        signal.signal(signal.SIGINT, handler)


def test_a_replay_onto_the_recorded_server_warns(cluster, tmp_path):
    def warns(recorded_from, api):
        request = {"at_ms": 0, "connection": 1, "event": "request", "api": api, "version": 9, "correlation_id": 1}
        rows = [{"klamm_trace": 1, "began_ms": 0, "to": recorded_from}, request | {"hidden": True, "size_bytes": 9}]
        (tmp_path / "trace").write_text(lines_of(rows))
        return "twice" in klamm("proxy", "replay", str(tmp_path / "trace"), "--to", cluster.bootstrap_servers).err

    assert warns(cluster.bootstrap_servers, "Produce")
    assert not warns(cluster.bootstrap_servers, "Fetch") and not warns("127.0.0.1:1", "Produce")


def test_the_console_parses_a_long_filter_on_another_thread(cluster, monkeypatch):
    threads = set()
    monkeypatch.setattr("klamm.console.parameters.parse_filter", lambda *_: threads.add(threading.get_ident()))
    cluster.create_topic("searched")
    console = Console({"console": cluster.console_url})
    for text in ("a", "a+" * 3000):
        console.ask(f"/api/export?topic=searched&filter={text}")
    assert len(threads) == 2


def test_the_console_sends_the_rest_of_a_copy(cluster):
    console = Console({"console": cluster.console_url})
    cluster.create_topic("letters")
    cluster.create_topic("resent", 2)
    klamm("produce", "letters", "-K", ":", stdin="".join(f"{number}:{number}\n" for number in range(20)))
    cluster.fault("error", api="Produce", topic="resent", partition=0, error="INVALID_RECORD")
    body = json.dumps({"topic": "letters", "to": "resent", "dry_run": False}).encode()
    response = console.ask("/api/records/copy", body, Content_Type="application/json")
    stopped = response.json
    assert response.status == 503 and 0 < stopped["records"] < 20
    rest = stopped["remaining_offsets"]
    console.post("records/copy", topic="letters", to="resent", dry_run=False, source_offsets=rest)
    assert sorted(map(int, values_in(cluster, "resent"))) == list(range(20))


def test_a_resumed_copy_names_the_records_that_were_deleted_meanwhile(cluster):
    klamm("produce", "shrunk", stdin="a\nb\nc\n")
    klamm("topics", "delete-records", "shrunk", "--before", "2")
    cluster.create_topic("rest")
    assert "shrunk-0 is read from offset 2" in klamm("copy", "shrunk", "rest", "--source-offsets", "0:1-").err


def test_an_export_names_the_partitions_that_have_no_leader():
    with Cluster(brokers=2, console=True) as cluster:
        cluster.create_topic("split", 2, replication_factor=1)
        console = Console({"console": cluster.console_url})
        path = "/api/export?topic=split&format=jsonl&start=oldest"
        assert "Warning" not in console.ask(path).headers
        cluster.nodes[2].stop()
        wait_until(lambda: "no leader" in console.ask(f"{path}&allow=incomplete").headers.get("Warning", ""))
        assert console.ask(path).status == 503


@pytest.mark.parametrize("start", ["# a comment\n\n[[topics]]\nname = 't'\n", "topics.t = 1\n", '{"topics": {"t": 1}}'])
def test_a_large_seed_is_judged_by_its_start(tmp_path, start):
    path = tmp_path / "seed"
    path.write_text(start + " " * 2**20)
    assert read_seed(str(path)).topics[0].name == "t"
    path.write_bytes(b"[2020-01-01] a log\n" + b" " * 2**20 + b"\xff")
    with pytest.raises(ValueError, match="not JSON, JSON Lines, or TOML"):
        read_seed(str(path))


@pytest.mark.parametrize("text", ["a = " + "[" * 5000, "a." * 5000 + "a = 1", '{"topics": ' + "[" * 100_000], ids=len)
def test_a_deeply_nested_seed(tmp_path, text):
    (tmp_path / "seed").write_text(text)
    with pytest.raises(ValueError, match=r"nested (too|more) deeply"):
        read_seed(str(tmp_path / "seed"))
