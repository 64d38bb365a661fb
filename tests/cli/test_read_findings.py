"""`consume` and `copy` give a complete and right result, or fail. A copy fails before it sends its first record."""

import json
import shlex

import pytest

from compat.features.commands.in_process import klamm
from klamm.client.blocking import Client
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.record_tools import copying
from klamm.testing import Cluster
from tests.cli.stuck_transactions import short_transaction_waits

SCHEMA = {"type": "record", "name": "Name", "fields": [{"name": "name", "type": "string"}]}
WAY_OUT = "--allow incomplete"


@pytest.fixture(scope="module")
def running():
    with Cluster(registry=True) as cluster:
        yield cluster


@pytest.fixture
def cluster(running, monkeypatch):
    monkeypatch.setenv("KLAMM_BOOTSTRAP_SERVER", running.bootstrap_servers)
    return running


@pytest.fixture
def topic(cluster, request):
    name = f"t{abs(hash(request.node.name))}"
    cluster.create_topic(name)
    return name


@pytest.fixture
def blocked(cluster, topic):
    """Put an open transaction at offset 1, and return its id."""
    cluster.produce(topic, "first")
    opened = cluster.produce(topic, "pending", transaction="open")
    cluster.produce(topic, "later")
    return opened["transactional_id"]


@pytest.fixture
def busy(cluster, topic, blocked, monkeypatch):
    """At the command's first pause, open another transaction and then commit the first, so that one is always open."""
    pause, waiting = Client._pause, [blocked]

    def commit_and_pause(client, backoff):
        if waiting and client.on_warning is not None:
            cluster.produce(topic, "next", transaction="open")
            cluster.end_transaction(waiting.pop(), commit=True)
        return pause(client, backoff)

    monkeypatch.setattr(Client, "_pause", commit_and_pause)


@short_transaction_waits()
def test_what_precedes_a_stuck_transaction_is_printed(topic, blocked):
    command = ["consume", topic, "--exit"]
    done = klamm(*command)
    assert (done.status, done.out) == (1, "first\n") and WAY_OUT in done.err
    assert klamm(*command, "--allow", "incomplete")[:2] == (0, "first\n")
    assert klamm("consume", topic, "--exit", "--idle", "0")[:2] == (1, "first\n")


@pytest.mark.parametrize(("options", "printed"), [("-n 1", "first\n"), ("-o 0 -n 1", "first\n"), ("-o end", "")])
def test_a_transaction_that_hides_nothing_wanted_does_not_count(topic, blocked, options, printed):
    assert klamm("consume", topic, "--exit", *options.split()) == (0, printed, "")


@pytest.mark.parametrize(
    ("options", "printed"),
    [("", "first pending later"), ("--group busy", "first pending later"), ("-o 2", "later"), ("-o -1", "later")],
)
def test_a_busy_transactional_topic_is_complete(topic, busy, options, printed):
    done = klamm("consume", topic, "--exit", *options.split())
    assert (done.status, done.out.split()) == (0, printed.split())


@pytest.mark.parametrize("form", [[], ["--json"]])
@pytest.mark.parametrize(
    ("key", "ending", "status"),
    [(None, b"\2a", 0), (None, b"\x7fbroken", 1), (None, b"\x7fab", 0), (b"\x7fab", b"\2a", 0)]
)  # fmt: skip
def test_an_undecodable_value_is_a_gap_but_a_long_is_not(cluster, topic, tmp_path, form, key, ending, status):
    (path := tmp_path / "name.avsc").write_text(json.dumps(SCHEMA))
    assert klamm("schemas", "register", "names-value", str(path), "-r", cluster.registry_url).status == 0
    cluster.produce(topic, b"\0\0\0\0\1" + ending, key=key and b"\0\0\0\0\1" + key)
    done = klamm("consume", topic, "--exit", "-r", cluster.registry_url, *form)
    assert (done.status, WAY_OUT in done.err, bool(done.out)) == (status, bool(status), True)


def test_values_with_an_id_that_the_registry_lacks_are_a_gap(cluster, topic):
    for status in 0, 1:
        cluster.produce(topic, b"\0\0\0\0\x63value")
        assert klamm("consume", topic, "--exit", "-r", cluster.registry_url).status == status


@pytest.fixture
def target(cluster, topic, monkeypatch):
    monkeypatch.setattr(copying, "_CHUNK_RECORDS", 2)
    cluster.create_topic(f"{topic}-copy")
    return f"{topic}-copy"


def values(topic):
    return klamm("consume", topic, "--exit", "--isolation-level", "read_uncommitted").out.split()


def refusal(*words):
    """Return the kinds for which a command is refused."""
    done = klamm(*words)
    assert done.status == 1, done
    return [line.rpartition("--allow ")[2] for line in done.err.splitlines() if "--allow" in line]


def test_a_copy_waits_for_a_transaction(topic, target, busy):
    assert klamm("copy", topic, target).status == 0
    assert values(target) == ["first", "pending", "later"]


@short_transaction_waits()
def test_a_copy_behind_a_stuck_transaction_is_refused(topic, target, blocked):
    command = ["copy", topic, target]
    assert (refusal(*command), values(target)) == (["incomplete"], [])
    for options in "--allow incomplete", "--before 1", "-n 1", "--source-offsets 0:0":
        assert klamm(*command, *options.split()).status == 0
    assert values(target) == ["first"] * 4


def test_a_topic_is_not_copied_onto_itself(cluster, topic):
    cluster.produce(topic, "a")
    assert (refusal("copy", topic, topic), values(topic)) == (["own-records"], ["a"])
    assert (klamm("copy", topic, topic, "--allow", "own-records").status, values(topic)) == (0, ["a", "a"])


def test_a_finding_in_the_last_record_stops_the_first(cluster, topic, target):
    cluster.produce(topic, records=[*({"value": "new"} for _ in range(5)), {"value": "old", "timestamp": 10**12}])
    assert (refusal("copy", topic, target, "--keep-timestamps"), values(target)) == (["retention"], [])


def split_key(cluster, name, partitions, times):
    cluster.create_topic(name, 3)
    rows = enumerate(zip(partitions, times, strict=True))
    cluster.produce(name, records=[{"key": "k", "value": str(n), "partition": p, "timestamp": t} for n, (p, t) in rows])
    return name


def test_a_key_in_several_partitions_keeps_its_order(cluster, topic, target):
    source = split_key(cluster, f"{topic}-split", [2, 2, 0, 1, 2, 0, 0], [1, 2, 3, 4, 5, 6, 6])
    command = ["copy", source, target, "--group", topic]
    assert [klamm(*command, "-n", "3").status, klamm(*command).status] == [0, 0]
    assert klamm("copy", source, target).status == 0
    assert values(target) == list("0123456") * 2


def test_a_copy_is_refused_if_timestamps_do_not_tell_the_order(cluster, topic, target):
    source = split_key(cluster, f"{topic}-split", [0, 0, 1], [1, 2, 2])
    assert (refusal("copy", source, target), values(target)) == (["order"], [])
    assert klamm("copy", source, target, "--allow", "order").status == 0
    assert sorted(values(target)) == sorted(values(source))


def test_headers_are_dropped(topic, target):
    klamm("produce", topic, "-H", "attempts=3", "-H", "trace=a", "-H", "attempts=4", "-H", "error=x", stdin="a\n")
    assert klamm("copy", topic, target, "--drop-header", "attempts", "--drop-header", "error").status == 0
    assert klamm("consume", target, "--exit", "--format", "%h").out == "trace=a"


def test_a_group_continues_where_the_last_copy_has_stopped(cluster, topic, target):
    command = ["copy", topic, target, "--group", topic]
    klamm("produce", topic, stdin="a\nb\nc\n")
    assert json.loads(klamm(*command, "--dry-run", "--json").out)["records"] == 3
    assert [klamm(*command).status for _ in range(2)] == [0, 0]
    cluster.produce(topic, "d")
    assert klamm(*command).status == 0
    assert values(target) == list("abcd")


def test_a_group_that_refuses_commits_stops_the_copy_first(cluster, topic, target):
    cluster.produce(topic, "a")
    cluster.fault("error", api="OffsetCommit", error="UNKNOWN_MEMBER_ID", times=1)
    assert (klamm("copy", topic, target, "--group", topic).status, values(target)) == (1, [])


@pytest.mark.parametrize("command", ["consume {0} --exit --group {0}", "copy {0} {0}-copy --group {0}"])
def test_a_position_is_refused_if_the_group_leaves_it_no_effect(topic, target, command):
    klamm("produce", topic, stdin="a\nb\nc\n")
    words = command.format(topic).split()
    statuses = [klamm(*words, "--offset", position).status for position in ("1", "1", "start", "3")]
    assert statuses == [0, 2, 0, 0]


@pytest.mark.parametrize(("value", "options"), [("a\nb", []), (None, ["-K", ":"])])
def test_plain_lines_warn_of_what_they_lose(cluster, topic, value, options):
    cluster.produce(topic, records=[{"key": "k", "value": value}] * 2)
    command = ["consume", topic, "--exit", *options]
    done = klamm(*command)
    assert (done.status, done.err.count("--allow lossy-output")) == (0, 1)
    assert klamm(*command, "--allow", "lossy-output") == (0, done.out, "")


@pytest.mark.parametrize("command", ["consume {0} --exit --group {0}", "copy {0} {0}-copy --group {0}"])
def test_poison_records_do_not_block_a_group(topic, target, command):
    words = [*command.format(topic).split(), "--from-beginning" if "consume" in command else "--offset=start"]
    for lines in ["not json"], ['{"reason": "timeout"}'], ["not json"] * 12:
        klamm("produce", topic, stdin="\n".join(lines))
        assert klamm(*words, "--filter", "value.reason=timeout").status == 0
    klamm("produce", topic, stdin="not json")
    assert refusal(*words, "--filter", "value.raeson=timeout") == ["filter"]


@pytest.mark.parametrize("offsets", ["0:2-3", "0:0,2-3", "0:99"])
def test_a_group_does_not_commit_what_the_source_offsets_leave_out(topic, target, offsets):
    klamm("produce", topic, stdin="a\nb\nc\nd\n")
    command = ["copy", topic, target, "--group", topic]
    assert (refusal(*command, "--source-offsets", offsets), values(target)) == (["incomplete"], [])
    assert klamm(*command, "--source-offsets", "0:0,3", "-n", "1").status == 0
    assert klamm(*command, "--source-offsets", "0:2", "--allow", "incomplete").status == 0
    assert (klamm(*command).status, values(target)) == (0, list("acd"))


def test_source_offsets_may_leave_out_a_transaction_marker(cluster, topic, target):
    cluster.end_transaction(cluster.produce(topic, "a", transaction="open")["transactional_id"], commit=True)
    cluster.produce(topic, "b")
    assert klamm("copy", topic, target, "--group", topic, "--source-offsets", "0:0,2").status == 0
    assert values(target) == list("ab")


@pytest.mark.parametrize("failure", ["first record", "one partition", "commit"])
def test_a_copy_with_a_group_is_resumed_by_the_printed_line(cluster, topic, failure, monkeypatch):
    monkeypatch.setattr(copying, "_CHUNK_RECORDS", 6)
    cluster.create_topic(target := f"{topic}-copy", 2)
    klamm("produce", topic, "-K", ":", stdin="".join(f"{number}:{number}\n" for number in range(10)))
    commit, calls = copying.commit_offsets, []

    def fail_second_commit(*arguments):
        calls.append(arguments)
        if len(calls) == 2:
            raise KafkaError(errors.UNKNOWN_MEMBER_ID)
        return commit(*arguments)

    if failure == "commit":
        monkeypatch.setattr(copying, "commit_offsets", fail_second_commit)
    for index in {"first record": [0, 1], "one partition": [0], "commit": []}[failure]:
        cluster.fault("error", api="Produce", topic=target, partition=index, error="INVALID_RECORD", times=1)
    command = ["copy", topic, target, "--group", topic]
    rest = klamm(*command).out.partition("repeat the command with ")[2]
    assert rest and ("--allow" in rest) == (failure != "first record")
    assert [klamm(*command, *shlex.split(rest)).status, klamm(*command).status] == [0, 0]
    assert sorted(map(int, values(target))) == list(range(10))


@pytest.mark.parametrize("ending", ["--exit", "--from-beginning -n 2"])
def test_output_by_an_evidently_mistaken_filter_has_status_1(cluster, topic, ending):
    cluster.produce(topic, records=[{"value": {"status": each}} for each in ("done", "new")])
    command = "consume", topic, *ending.split(), "--filter"
    done = klamm(*command, "value.stauts!=done")
    assert (done.status, len(done.out.splitlines())) == (1, 2)
    assert "similar name status. To go on anyway: --allow filter" in done.err
    assert klamm(*command, "value.stauts!=done", "--allow", "filter").status == 0
    assert klamm(*command, "value.error!=timeout").status == 0, "a field can be optional"
