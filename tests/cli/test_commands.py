"""`klamm produce`, `consume`, `groups` and the other commands for a running cluster, and their argument forms.

compat/features/commands/transcript.txt has their usual output, which is the same against Kafka.
"""

from __future__ import annotations

import io
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator

import pytest

from compat.features.commands.in_process import klamm
from compat.features.commands.transcript import SETTINGS, replay
from klamm.cli import progress
from klamm.cli.commands import users
from klamm.cli.main import COMMANDS, main
from klamm.cli.record_streams import split_lines
from klamm.client import users as client_users
from klamm.client.blocking import Client
from klamm.client.producing import NewRecord, Producer
from klamm.testing import Cluster

KLAMM = [sys.executable, "-m", "klamm"]


@pytest.fixture(scope="module")
def running() -> Iterator[Cluster]:
    with Cluster(config={"auto.create.topics.enable": "false"}) as cluster:
        cluster.create_topic("t")
        yield cluster


@pytest.fixture
def cluster(running: Cluster, monkeypatch: pytest.MonkeyPatch) -> Cluster:
    monkeypatch.setenv("KLAMM_BOOTSTRAP_SERVER", running.bootstrap_servers)
    return running


def records_of(topic, *options):
    done = klamm("consume", topic, "--exit", "--json", *options)
    assert (done.status, done.err) == (0, "")
    rows = [json.loads(line) for line in done.out.split("\n") if line]
    return sorted(({**row, "topic": ""} for row in rows), key=lambda row: (row["partition"], row["offset"]))


def offsets_of(group):
    return [row["offset"] for row in json.loads(klamm("groups", "describe", group, "--json").out)[0]["partitions"]]


def test_the_output_is_the_same_as_for_kafka():
    with Cluster(config=SETTINGS) as cluster:
        for step, recorded, output in replay(cluster.bootstrap_servers):
            assert output == recorded, step


def test_json_lines_copy_every_part_of_a_record(cluster):
    for name, partitions in (("source", 3), ("target", 3), ("narrow", 1)):
        cluster.create_topic(name, partitions, config={"retention.ms": "-1"})
    data = [
        None,
        b"",
        bytes(range(256)),
        "Grüße\r\n\u2028\x1b".encode(),
        b'{"base64":"AA=="}',
        b"null",
        b"\xef\xbb\xbf1",
    ]
    records = [
        NewRecord(number % 3, data[number - 1], value, (("h", value), ("h", None), ("ü", b"")), 1000 + number)
        for number, value in enumerate(data)
    ]
    with Client([cluster.bootstrap_servers], time) as client:
        client.run(Producer("source", 0).produce(records, 0))
    lines = klamm("consume", "source", "--exit", "--json").out
    assert klamm("produce", "target", "--json", stdin=lines).status == 0
    assert records_of("target") == records_of("source")
    values = klamm("consume", "target", "--exit", "-p", "2", "-f", "%v|").out
    assert values.encode(errors="surrogateescape") == bytes(range(256)) + b"|null|"
    done = klamm("produce", "narrow", "--json", stdin=lines)
    assert (done.status, done.err, len(records_of("narrow"))) == (0, "", len(data))


@pytest.mark.parametrize(
    ("data", "values"),
    [
        (b"", b""),
        (b"\xef\xbb\xbfa\r\n\r\nb\rc\r\n", b"a||b\rc|"),
        (b"caf\xe9\n\0\xff", b"caf\xe9|\0\xff|"),
        ("a\r\nGrüße\r\n".encode("utf-16"), "a|Grüße|".encode()),
        ("a\nGrüße".encode("utf-32"), "a|Grüße|".encode()),
        (b"\0a\0b", b"\0a\0b|"),  # binary, although it is valid UTF-16
    ],
)
def test_lines_of_any_editor(cluster, data, values):
    klamm("topics", "delete-records", "t", "--before", "end")
    assert klamm("produce", "t", stdin=data).status == 0
    assert klamm("consume", "t", "-e", "-f", "%v|").out.encode(errors="surrogateescape") == values


@pytest.mark.parametrize(
    ("password", "encoding"),
    [*(("sé上cret", each) for each in ("utf-8", "utf-8-sig", "utf-16", "utf-16-be")), ("sécret", "latin-1")],
)
def test_a_password_file_of_any_editor(cluster, monkeypatch, password, encoding):
    stored = set()

    def set_password(user, mechanism, password, *more):
        stored.add(password)
        return client_users.set_password(user, mechanism, password, *more)

    monkeypatch.setattr(users, "set_password", set_password)
    assert klamm("users", "create", encoding, stdin=f"{password}\r\nsecond line\r\n".encode(encoding)).status == 0
    assert stored == {password.encode()}


def test_lines_across_chunks():
    assert list(split_lines([b"a", b"b\r", b"\nc\nd", b"e"])) == [[b"ab", b"c"], [b"de"]]


def test_many_records_keep_their_order(cluster):
    cluster.create_topic("many", config={"max.message.bytes": "3000"})
    lines = "".join(f"{number}\n" for number in range(3000))
    assert klamm("produce", "many", "-z", "lz4", stdin=lines).out == "many: 3000 records produced\n"
    assert klamm("consume", "many", "-e").out == lines
    assert klamm("consume", "many", "--offset", "-2", "--idle", "0.01").out == "2998\n2999\n"
    assert klamm("consume", "many", "-g", "counting", "--from-beginning", "-n", "77").out.split()[-1] == "76"
    assert offsets_of("counting") == [77]
    done = klamm("produce", "many", stdin=f"fits\n{'x' * 4000}\n")
    assert (done.status, done.err.startswith("klamm: MESSAGE_TOO_LARGE: line 2: ")) == (1, True)


@pytest.mark.posix("a test cannot send Ctrl-C to one child")
def test_a_closed_pipe_and_ctrl_c_end_quietly_and_commit_what_was_written(cluster):
    cluster.create_topic("piped")
    klamm("produce", "piped", stdin="a\nb\n")
    command = [*KLAMM, "consume", "piped", "--from-beginning", "--group"]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen([*command, "cut"], **pipes) as cut, subprocess.Popen([*command, "stop"], **pipes) as stopped:
        try:
            assert cut.stdout.read(4) == stopped.stdout.read(4) == b"a\nb\n"
            cut.stdout.close()
            stopped.send_signal(signal.SIGINT)
            assert (stopped.wait(30), stopped.stderr.read()) == (130, b"")
            klamm("produce", "piped", stdin="lost\n")
            assert (cut.wait(30), cut.stderr.read()) == (0, b"")
        finally:
            cut.kill()
            stopped.kill()
    assert offsets_of("cut") == offsets_of("stop") == [2]
    assert klamm("groups", "list").out.count("Stable") == 0


def test_short_writes_lose_nothing(cluster, monkeypatch):
    class Slow(io.BytesIO):
        def write(self, data):
            return super().write(data[:3])

    cluster.create_topic("short")
    klamm("produce", "short", stdin="one\ntwo\nthree\n")
    monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(Slow()))
    assert (main(["consume", "short", "-e"]), sys.stdout.buffer.getvalue()) == (0, b"one\ntwo\nthree\n")
    monkeypatch.setattr(sys, "stdin", None)
    assert main(["produce", "short"]) == 2


def test_text_of_users_has_no_effect_on_a_terminal(cluster):
    name = "evil\x1b[2J\n[red]{0}\x9b"
    cluster.create_topic("shown")
    klamm("produce", "shown", stdin="\x1b]0;title\x07\n")
    klamm("groups", "seek", name, "--to", "start", "--topic", "shown")
    klamm("quotas", "set", "--client-id", name, "producer_byte_rate=5")
    for words in (["groups", "list"], ["groups", "describe"], ["quotas", "list"], ["groups", "delete", name, name * 2]):
        done = klamm(*words)
        assert "evil\\u001b[2J\\u000a[red]{0}\\u009b" in done.out
        assert (done.out + done.err).replace("\n", "").isprintable()


@pytest.mark.posix("needs a pseudo-terminal")
def test_control_characters_of_records_do_not_reach_a_terminal(cluster):
    cluster.create_topic("on-terminal")
    klamm("produce", "on-terminal", stdin="\x1b]0;title\x07\n")
    outer, inner = os.openpty()
    subprocess.run([*KLAMM, "consume", "on-terminal", "-e"], stdout=inner, timeout=60, check=True)
    assert os.read(outer, 100) == b"\\u001b]0;title\\u0007\r\n"
    os.close(outer)
    os.close(inner)


def test_a_bar_appears_only_on_a_terminal_and_after_a_while(monkeypatch, capsys):
    with progress.progress_bar("working", 5) as advance:
        assert advance is None
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    monkeypatch.setenv("TERM", "xterm")
    for delay_s, is_shown in ((1000, False), (0, True)):
        monkeypatch.setattr(progress, "_DELAY_S", delay_s)
        with progress.progress_bar("working", None, unit="records", is_delayed=True) as advance:
            advance(1234)
        assert ("1,234 records" in capsys.readouterr().err) is is_shown


@pytest.mark.parametrize(
    "line",
    [
        "topics list -b AT --json",
        "-b AT --json topic ls",
        "topics --bootstrap-server AT list --json",
        "--bootstrap-server=AT topics --timeout 5 --json list",
        "topic -bAT list --json",
    ],
)
def test_options_come_before_or_after_the_commands(running, monkeypatch, line):
    monkeypatch.setenv("KLAMM_BOOTSTRAP_SERVER", "127.0.0.1:1")
    done = klamm(*line.replace("AT", running.bootstrap_servers).split())
    assert "t" in [topic["name"] for topic in json.loads(done.out)]


def test_help_fits_the_terminal(monkeypatch):
    usages = {}
    for columns in (80, 200):
        monkeypatch.setenv("COLUMNS", str(columns))
        usages[columns] = klamm("start", "--help").out.splitlines()[0]
    assert len(usages[80]) <= 80 < len(usages[200]) <= 200


def test_help_tools_and_other_names(cluster):
    done = klamm()
    assert (done.status, all(name in done.out for name in (*COMMANDS, "kafka-topics", "kafka-acls"))) == (0, True)
    assert "Test an application:\n  explore " in done.out and "klamm_cluster" in done.out
    assert klamm("kafka-topics", "--list", "--topic", "t") == (0, "t\n", "")
    assert klamm("topic", "produce", "t", stdin="rpk\n").status == 0
    assert klamm("topic", "consume", "t", "-o", "-1", "-n", "1").out == "rpk\n"
    assert json.loads(klamm("--json", "ready").out) == {"ready": True, "address": cluster.bootstrap_servers}
    assert klamm("cluster", "-b", "127.0.0.1:1", "status").status == 2


@pytest.mark.parametrize(
    ("line", "stdin", "status", "cause"),
    [
        ("produce missing", "x", 1, "topic missing does not exist"),
        ("produce t -H novalue", "", 2, "must have the form NAME=VALUE"),
        ("produce t -p 0,1", "", 2, "must be one partition"),
        ("produce t --json -K :", "", 2, "exclude each other"),
        ("produce t --json", "\n{", 2, "line 2: invalid JSON"),
        ("produce t --json", "[" * 100_000, 2, "line 1: invalid JSON"),
        ("produce t --json", b'{"value": "\xff"}', 2, "line 1: invalid JSON"),
        ("produce t --json", '{"value": {"base64": "!"}}', 2, "line 1: invalid base64"),
        ("produce t --json", '{"value": "\\ud800"}', 2, "line 1: "),
        ("produce t --json", '{"value": 1, "timestamp": -5}', 2, '"timestamp" must be a whole number'),
        ("produce t --json", '{"value": 1, "partition": true}', 2, '"partition" must be a whole number'),
        ("produce t --json", '{"value": 1, "headers": [1]}', 2, '"headers" must be a list'),
        ("produce t", b"\xff\xfea", 2, "the input is not UTF-16-LE text: byte 0x61 in line 1"),
        ("users create u", b"\xff\xfea", 2, "the password is not valid UTF-16"),
        ("consume", "", 2, "required: TOPIC"),
        ("consume t -o yesterday", "", 2, "must be start, end, an offset"),
        ("consume t -o +5", "", 2, "is after the end"),
        ("consume t -n 0", "", 2, "must be a number from 1"),
        ("consume t -g g -p 0", "", 2, "not allowed with"),
        ("consume t --group= -e", "", 2, "must not be empty"),
        ("consume t -f %x", "", 2, "'%x' is no field"),
        ("consume t -b 127.0.0.1:1", "", 2, "no broker responds: 127.0.0.1:1"),
        ("consume t --command-config /no/file", "", 2, "/no/file: No such file"),
        ("groups seek g --to start -t t:x", "", 2, "must be numbers of partitions"),
        ("topics alter-config t", "", 2, "requires --set"),
        ("topics create new -r 40000", "", 2, "at most 32767"),
        ("acls list", "", 1, "SECURITY_DISABLED"),
        ("acls create --topic t --operation read", "", 2, "needs --allow-principal"),
        ("acls create --allow-principal a --deny-host h --topic t --producer", "", 2, "on the same side as its host"),
        ("acls create --allow-principal a --operation read", "", 2, "needs a resource"),
        ("acls create --allow-principal a --topic t", "", 2, "needs --operation"),
        ("acls create --allow-principal a --group g --producer", "", 2, "--producer is for --topic"),
        ("acls list --operation fly", "", 2, "must be some of all, read"),
        ("users create u", "\n", 2, "the password is empty"),
        ("users create u -p p --iterations 5", "", 2, "--iterations must be from 4096"),
        ("quotas set producer_byte_rate=5", "", 2, "a quota needs --user"),
        ("quotas set --user u producer_byte_rate=nan", "", 2, "must be a number above 0"),
        ("quotas set --user u --default user producer_byte_rate=5", "", 2, "exclude each other"),
        ("nonsense", "", 2, "invalid choice"),
    ],
    ids=lambda value: str(value)[:40],
)
def test_bad_input_gets_one_line_with_the_cause(cluster, line, stdin, status, cause):
    done = klamm(*line.split(), stdin=stdin)
    assert (done.status, done.out, len(done.err.splitlines())) == (status, "", 1), done.err
    assert cause in done.err


def test_a_denial_names_its_resource_once(tmp_path):
    with Cluster(secure="scram,acl", topics=["seen", "read"]) as cluster:

        def as_user(name, line):
            (tmp_path / name).write_text(cluster.client_properties.replace("admin", name))
            options = "--bootstrap-server", cluster.bootstrap_servers, "--command-config", str(tmp_path / name)
            return klamm(*line.split(), *options, stdin="tea\n")

        for grant in ("Describe --topic seen --group known", "Read --topic read --group mine"):
            assert as_user("admin", f"kafka-acls --add --allow-principal User:alice --operation {grant}").status == 0
        cluster.produce("seen", "tea")
        for line, name in {
            "consume seen -e": "seen",
            "consume read -e -g other": "other",
            "consume read -e -g known": "known",
            "produce seen": "seen",
            "topics describe seen": "seen",
            "topics create new": "new",
            "topics delete seen": "seen",
            "groups describe other": "other",
            "groups delete known": "known",
            "groups seek mine --topic seen --to earliest": "seen",
        }.items():
            refused = as_user("alice", line)
            assert (refused.status, "AUTHORIZATION_FAILED" in refused.err, refused.err.count(name)) == (1, True, 1), (
                line
            )


def test_a_new_user_gets_permissions_on_a_secured_broker(tmp_path, monkeypatch):
    with Cluster(secure="tls,scram,acl") as cluster:
        settings = cluster.client_properties
        (tmp_path / "admin").write_text(settings)
        monkeypatch.setenv("KLAMM_BOOTSTRAP_SERVER", cluster.bootstrap_servers)
        monkeypatch.setenv("KLAMM_COMMAND_CONFIG", str(tmp_path / "admin"))

        def as_user(name, *words):
            (tmp_path / name).write_text(settings.replace("admin-secret", "sécret").replace('"admin"', f'"{name}"'))
            return klamm(*words, "--command-config", str(tmp_path / name), stdin="hello\n")

        klamm("topics", "create", "orders")
        assert "SASL_AUTHENTICATION_FAILED" in as_user("dora", "produce", "orders").err
        assert klamm("users", "create", "dora", stdin="sécret\r\n").status == 0
        assert "TOPIC_AUTHORIZATION_FAILED" in as_user("dora", "produce", "orders").err
        klamm("acls", "create", "--allow-principal", "dora", "--producer", "--topic", "orders")
        assert as_user("dora", "produce", "orders").status == 0
        assert "TOPIC_AUTHORIZATION_FAILED" in as_user("dora", "consume", "orders", "-e").err

        credential = "SCRAM-SHA-256=[password=sécret],SCRAM-SHA-512=[password=sécret]"
        assert klamm("kafka-configs", "--alter", "--user", "emil", "--add-config", credential).status == 0
        acl = ["--allow-principal", "User:emil", "--consumer", "--topic", "orders", "--group", "shop"]
        assert klamm("kafka-acls", "--add", *acl).status == 0
        assert as_user("emil", "consume", "orders", "-e", "-g", "shop") == (0, "hello\n", "")
        assert "GROUP_AUTHORIZATION_FAILED" in as_user("emil", "consume", "orders", "-e", "-g", "other").err
        refused = as_user("emil", "kafka-configs", "--alter", "--user", "emil", "--add-config", credential)
        assert (refused.status, "sécret" in refused.err) == (1, False)
        for answers, left in (("", 3), ("n\nn\n", 3), ("y\ny\n", 0)):
            assert klamm("kafka-acls", "--remove", *acl, stdin=answers).status == (not answers)
            assert klamm("kafka-acls", "--list").out.count("User:emil") == left


def test_commands_follow_leaders_that_move(monkeypatch):
    with Cluster(brokers=3) as cluster:
        monkeypatch.setenv("KLAMM_BOOTSTRAP_SERVER", cluster.bootstrap_servers)
        cluster.create_topic("moving")

        def chunks():
            yield b"before\n"
            cluster.nodes[cluster.leader("moving")].stop()
            yield b"after\n"

        monkeypatch.setattr("klamm.cli.commands.produce.input_chunks", chunks)
        assert klamm("produce", "moving") == (0, "moving: 2 records produced\n", "")
        assert klamm("consume", "moving", "-e") == (0, "before\nafter\n", "")


@pytest.mark.parametrize(
    ("typed", "offered"),
    [
        ("cons", "consume"),
        ("-b x:1 group de", "describe delete-offsets delete"),
        ("consume orders --from", "--from-beginning"),
        ("produce orders -z l", "lz4"),
        ("topics create a --command-config x", ""),
        ("kafka-consumer-groups --to-e", "--to-earliest"),
    ],
)
@pytest.mark.posix("needs a shell of POSIX")
def test_bash_completes(typed, offered):
    ask = f'COMP_WORDS=(klamm {typed}); COMP_CWORD={len(typed.split())}; _klamm; echo "${{COMPREPLY[*]}}"'
    script = f"{klamm('completion', 'bash').out}\n{ask}"
    assert subprocess.run(["bash"], input=script, capture_output=True, text=True, check=True).stdout == f"{offered}\n"


def test_the_start_imports_none_of_this():
    code = "import sys, klamm.cli.main as m; m.parser('start'); print(*sys.modules)"
    modules = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout.split()
    unwanted = ("klamm.cli.commands", "klamm.cli.kafka_tools.", "klamm.cli.connecting", "klamm.client.blocking")
    assert [name for name in modules if name.startswith(unwanted)] == []
