"""Each kind of input file is streamed or refused if it is huge, and refused if it is nested too deeply."""

import json
import os
import shutil
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import NamedTuple

import pytest

from compat.features.commands.in_process import klamm
from klamm.cli import record_streams
from klamm.cli.main import main
from klamm.cli.testcontainers import user_properties
from klamm.explore.options import ExploreError
from klamm.explore.settings_file import read_settings
from klamm.explore.workspace import Workspace
from klamm.launch.init_scripts import run_init_scripts
from klamm.system.nesting import DEPTH_MAX, NestingError, parse_json, parse_toml
from klamm.system.text_files import MIB
from klamm.testing import Cluster

pytestmark = pytest.mark.posix("files are not sparse by default")

HUGE_BYTES = 3 << 30


class Kind(NamedTuple):
    """A command that reads `file`, and what its output must contain besides the file's name."""

    command: str
    file: str = "wrong"
    says: str = "limit of 64 MiB"
    settings: str = ""
    """The lines of the file `settings`, separated by spaces."""
    java_options: str = ""


START = "start --port 0 --memory --config settings"
RESTART = "start --port 0 --data-dir data"
LIST = "topics list -b SERVER --command-config settings"
KIT = "compat run --bootstrap SERVER --against recorded --only api_versions*"
PROXY = "proxy --listen 127.0.0.1:0 --to SERVER"
TLS = "security.protocol=SSL "
OAUTH = "sasl.mechanism=OAUTHBEARER security.protocol=SASL_PLAINTEXT "
PROVIDER = "config.providers=p config.providers.p.class=org.apache.kafka.common.config.provider."
KEY_SET = (
    "listeners=SASL_PLAINTEXT://127.0.0.1:0 sasl.enabled.mechanisms=OAUTHBEARER "
    "sasl.mechanism.inter.broker.protocol=OAUTHBEARER inter.broker.listener.name=SASL_PLAINTEXT "
    r"listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=a.OAuthBearerLoginModule\u0020required; "
    "sasl.oauthbearer.jwks.endpoint.url=file:wrong sasl.oauthbearer.expected.audience=a "
    "sasl.oauthbearer.expected.issuer=a listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class="
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler"
)
METADATA = "data/__cluster_metadata-0/"
SEGMENT = "data/t-0/00000000000000000000"
LARGE = "limit of 1024 MiB"
STATE_FILES = {
    "meta.properties": "data/meta.properties",
    "checkpoint": "data/recovery-point-offset-checkpoint",
    "shutdown marker": "data/.kafka_cleanshutdown",
    "partition.metadata": f"{METADATA}partition.metadata",
    "quorum-state": f"{METADATA}quorum-state",
    "leader epochs": f"{METADATA}leader-epoch-checkpoint",
}

HUGE = {
    "settings": Kind("start --config wrong"),
    "spec": Kind("start --spec wrong"),
    "format": Kind("format --config wrong"),
    "client settings": Kind("topics list --command-config wrong"),
    "file provider": Kind(START, settings=PROVIDER + "FileConfigProvider broker.rack=${p:wrong:key}"),
    "directory provider": Kind(START, settings=PROVIDER + "DirectoryConfigProvider broker.rack=${p:.:wrong}"),
    "trust store": Kind(LIST, settings=TLS + "ssl.truststore.location=wrong"),
    "key store": Kind(LIST, settings=TLS + "ssl.keystore.location=wrong"),
    "PEM": Kind(LIST, settings=TLS + "ssl.keystore.location=wrong ssl.keystore.type=PEM"),
    "JAAS": Kind(
        LIST,
        settings="security.protocol=SASL_PLAINTEXT sasl.mechanism=PLAIN",
        java_options="-Djava.security.auth.login.config=wrong",
    ),
    "key set": Kind(START, settings=KEY_SET),
    "token": Kind(
        LIST,
        settings=OAUTH + r"sasl.oauthbearer.token.endpoint.url=file:wrong sasl.jaas.config=a.Module\u0020required;",
    ),
    "file of --secure": Kind("start --port 0 --memory --secure tls", "klamm-secure/ca.pem"),
    "ready file": Kind("start --port 0 --memory --ready-file wrong", says="has other data"),
    "fault rules": Kind(f"{PROXY} --rules wrong"),
    "trace to show": Kind("proxy show wrong", says="line 1 is longer than the limit"),
    "trace to replay": Kind("proxy replay wrong --to SERVER", says="limit of 2048 MiB"),
    "trace to overwrite": Kind(f"{PROXY} --record wrong", says="has other data"),
    "explore.toml": Kind("explore --config wrong"),
    "accepted findings": Kind("explore --accept wrong --input true -- true"),
    "kafka-server-start": Kind("kafka-server-start wrong"),
    "kafka-storage": Kind("kafka-storage info -c wrong"),
    "zookeeper-server-start": Kind("zookeeper-server-start wrong"),
    "kafka-topics": Kind("kafka-topics -b SERVER --list --command-config wrong"),
    "kafka-configs": Kind("kafka-configs -b SERVER --alter --topic t --add-config-file wrong"),
    "kafka-consumer-groups": Kind(
        "kafka-consumer-groups -b SERVER --reset-offsets --group g --dry-run --from-file wrong"
    ),
    "kafka-leader-election": Kind("kafka-leader-election -b SERVER --election-type unclean --path-to-json-file wrong"),
    "kit baseline": Kind(f"{KIT} --baseline wrong"),
    "kit report": Kind(f"{KIT} --resume --json wrong"),
    "kit password": Kind(f"{KIT} --sasl PLAIN --user u --password-file wrong"),
    "kit CA": Kind(f"{KIT} --tls-ca wrong"),
    "kit certificate": Kind(f"{KIT} --tls-cert wrong"),
    # A broker can do without its checkpoint, and only warns.
    **{f"{name} at startup": Kind(RESTART, file, LARGE) for name, file in STATE_FILES.items() if name != "checkpoint"},
    **{f"{name} to dump": Kind(f"log dump {file}", file, LARGE) for name, file in STATE_FILES.items()},
    "checkpoint to verify": Kind("log verify data", STATE_FILES["checkpoint"], LARGE),
    "checkpoint to repair": Kind("log repair --dry-run data", STATE_FILES["checkpoint"], LARGE),
    **{
        f"{suffix} to dump": Kind(f"log dump {SEGMENT}{suffix}", SEGMENT + suffix, LARGE)
        for suffix in (".index", ".timeindex", ".txnindex", ".snapshot")
    },
    "segment to dump": Kind("log dump data/t-0", f"{SEGMENT}.log", "DAMAGED"),
    "metadata snapshot to dump": Kind(f"log dump {METADATA}", f"{METADATA}{0:020}-{0:010}.checkpoint", "DAMAGED"),
    "metadata log at startup": Kind(RESTART, f"{METADATA}{0:020}.log", "does not start"),
    "metadata snapshot at startup": Kind(RESTART, f"{METADATA}{0:020}-{0:010}.checkpoint", LARGE),
}
FROM_STDIN = {
    "kproto": "kproto decode",
    "password": "users create alice -b SERVER",
    "answer": "kafka-acls -b SERVER --remove --topic t",
}
DEEP_JSON = '{"a": ' + "[" * 30_000 + "]" * 30_000 + "}"
DEEP_TOML = [
    "a = " + "[" * 100_000 + "]" * 100_000,
    "a = " + "{a = " * 100_000,
    "env" + ".a" * 100_000 + " = 1",
    "[env" + ' . "a"' * 100_000 + "]",
    "env = {a" + ".a" * 100_000 + " = 1}",
]
NESTED = [
    *((HUGE[name], DEEP_JSON) for name in ("spec", "key set", "trace to show", "trace to replay", "accepted findings")),
    *((HUGE[name], DEEP_JSON) for name in ("kit baseline", "kit report", "quorum-state to dump")),
    (Kind(f"{PROXY} --rules wrong.json", "wrong.json"), DEEP_JSON),
    *((HUGE[name], text) for name in ("explore.toml", "fault rules") for text in DEEP_TOML),
]


def write_data(folder):
    with Cluster(data_dir=folder) as cluster:
        cluster.create_topic("t")
        cluster.produce("t", ["tea"])


def write_huge(path):
    """Write a sparse file. Its start is text, so that a reader of sizes finds one of 2 GB."""
    Path(path).parent.mkdir(exist_ok=True)
    Path(path).unlink(missing_ok=True)  # it may be read-only
    with open(path, "wb") as file:
        file.write(b"x" * 100)
        file.truncate(HUGE_BYTES)


def prepare(kind, data):
    """Write the files that the command needs besides the wrong one, into the working directory."""
    Path("settings").write_text(kind.settings.replace(" ", "\n"))
    if kind.file.startswith("data/"):
        shutil.copytree(data, "data")


@pytest.fixture(scope="module")
def data(tmp_path_factory):
    folder = tmp_path_factory.mktemp("original") / "data"
    write_data(folder)
    return folder


@pytest.fixture(scope="module")
def server():
    with Cluster() as cluster:
        cluster.create_topic("t")
        yield cluster.bootstrap_servers


@pytest.fixture
def refusal(tmp_path, monkeypatch, data, server):
    """A function that runs the command of a kind on the file that `write` writes, and returns its output."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("klamm.cli.start._announce", lambda *_, **__: pytest.fail("the broker has started"))

    def run(kind, write):
        prepare(kind, data)
        write(Path(kind.file))
        monkeypatch.setenv("KAFKA_OPTS", kind.java_options)
        done = klamm(*kind.command.replace("SERVER", server).split())
        os.remove(kind.file)
        assert done.status in (1, 2)
        assert os.path.basename(kind.file) in done.out + done.err
        return done.out + done.err

    return run


@pytest.mark.parametrize("name", HUGE)
def test_a_huge_file(refusal, name):
    assert HUGE[name].says in refusal(HUGE[name], write_huge)


@pytest.mark.parametrize(("kind", "text"), NESTED, ids=lambda each: each[0] if isinstance(each, Kind) else each[:9])
def test_a_deeply_nested_file(refusal, kind, text):
    assert "nested more deeply than the limit of 200 levels" in refusal(kind, lambda path: path.write_text(text))


@pytest.mark.parametrize("name", FROM_STDIN)
def test_a_huge_line_of_the_standard_input(name, server, monkeypatch, capsys):
    monkeypatch.setattr(record_streams, "_LINE_BYTES_MAX", MIB)
    with open("/dev/zero") as endless:
        monkeypatch.setattr(sys, "stdin", endless)
        assert main(FROM_STDIN[name].replace("SERVER", server).split()) in (1, 2)
    assert "longer than the limit" in "".join(capsys.readouterr())


def test_a_huge_init_script(tmp_path):
    write_huge(tmp_path / "a.sh")
    with pytest.raises(OSError, match=r"limit of 64 MiB.*a\.sh"):
        run_init_scripts(str(tmp_path), None)


def test_a_huge_index_of_a_hand_over(tmp_path, server):
    write_huge(tmp_path / "hand-over.json")
    done = klamm("cluster", "hand-over", "-b", server, "--to", "kafka", "--dir", str(tmp_path))
    assert done.status in (1, 2) and "limit of 64 MiB" in done.err


def test_huge_testcontainers_properties_are_not_read(tmp_path):
    write_huge(tmp_path / ".testcontainers.properties")
    assert user_properties({"HOME": str(tmp_path)}) == {}


def test_huge_rows_of_explore(tmp_path):
    def run_shell(*_, to_file):
        write_huge(to_file)
        return SimpleNamespace(error="")

    options = SimpleNamespace(services={"app": []}, dependencies={}, output="dump")
    workspace = Workspace(options, SimpleNamespace(run_shell=run_shell), tmp_path, "127.0.0.1:1", {})
    with pytest.raises(ExploreError, match=f"--output: .*{LARGE}"):
        workspace.read_rows()


def test_a_file_name_cannot_forge_a_line_of_a_startup_error():
    done = klamm("start", "--config", "missing\nklamm: ready")
    assert done.status == 1 and "klamm: ready" in done.err and "\nklamm: ready" not in done.err


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_trace_is_shown_from_a_pipe_up_to_its_damage(encoding):
    rows = [{"klamm_trace": 1, "began_ms": 0, "to": "a:1"}, {"at_ms": 0, "connection": 7, "event": "open", "to": "a:1"}]
    source, sink = os.pipe()
    os.write(sink, "\r\n".join([*map(json.dumps, rows), "torn"]).encode(encoding))
    os.close(sink)
    done = klamm("proxy", "show", f"/dev/fd/{source}")
    os.close(source)
    assert (done.status, "#7   opened" in done.out, "line 3" in done.err) == (2, True, True)


@pytest.mark.parametrize(
    "parse_at",
    [
        lambda depth: parse_json("[" * depth + "1" + "]" * depth),
        lambda depth: parse_toml("a = " + "{a = " * (depth - 1) + "1" + "}" * (depth - 1)),
        lambda depth: parse_toml(".".join("a" * depth) + " = 1"),
    ],
)
def test_the_limit_of_nesting_is_exact(parse_at):
    assert parse_at(DEPTH_MAX)
    with pytest.raises(NestingError):
        parse_at(DEPTH_MAX + 1)


def test_keys_of_explore_toml_are_not_compared_in_pairs(tmp_path, monkeypatch):
    comparisons = []

    class Key(str):
        __hash__ = str.__hash__

        def lower(self):
            return self

        def replace(self, old, new):
            return self

        def __eq__(self, other):
            comparisons.append(other)
            return super().__eq__(other)

    monkeypatch.setattr("klamm.explore.settings_file.parse_toml", lambda _: {Key(f"k{n}"): 1 for n in range(1000)})
    (tmp_path / "explore.toml").touch()
    with pytest.raises(ValueError, match="there is no key 'k0'"):
        read_settings(tmp_path / "explore.toml")
    assert len(comparisons) < 1000
