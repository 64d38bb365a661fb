"""Secrets are private from their creation, and a broker that other machines can reach has no published password."""

import os
import shutil
import subprocess
import tarfile
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from klamm.client.sasl_login import SaslLogin
from klamm.client.wire_client import WireClient
from klamm.findings import Kind, Refusal
from klamm.kproto.errors import KafkaError
from klamm.launch.plan import plan_cluster
from klamm.launch.spec import ClusterSpec
from klamm.presets.preset import preset
from klamm.presets.secure_folder import kept_secret
from tests.cli.commands import run_here, started

pytestmark = pytest.mark.posix("it needs file modes")

RECORDED = Path(__file__).parents[1] / "data/directories/cluster/klamm-ff7ee4bd.tar.xz"
NODES_SECRETS = {"klamm-ca.key", "klamm-node.secret", "server.pem", "issuer.key"}


@pytest.fixture(autouse=True)
def usual_umask():
    before = os.umask(0o022)
    yield
    os.umask(before)


def files_with(folder, *texts):
    return [path for path in folder.rglob("*") if path.is_file() and any(text in path.read_bytes() for text in texts)]


def is_open_to_others(path, top):
    folders = [each for each in path.parents if top in each.parents]
    return any(
        path.stat().st_mode & read and all(each.stat().st_mode & read >> 2 for each in folders) for read in (4, 32)
    )


def staged_by_git(folder):
    if shutil.which("git") is None:
        pytest.skip("git is not installed")
    git = ["git", "-c", f"core.excludesFile={os.devnull}", "-C", folder]
    subprocess.run([*git, "init", "-q"], check=True, capture_output=True)
    listed = subprocess.run([*git, "ls-files", "--others", "--exclude-standard"], check=True, capture_output=True)
    return set(listed.stdout.decode().splitlines())


@pytest.mark.parametrize("options", [[], ["--brokers", "2"]], ids=["node", "cluster"])
def test_a_password_in_a_setting_is_hidden_from_other_users_and_git(tmp_path, options):
    with started(tmp_path, *options) as (_, ready):
        name, change = "listener.name.other.ssl.keystore.password", AlterConfigOpType.SET
        setting = ConfigEntry(name, "made-up-word", incremental_operation=change)
        admin = AdminClient({"bootstrap.servers": ready["bootstrap_servers"]})
        (done,) = admin.incremental_alter_configs(
            [ConfigResource("broker", "1", incremental_configs=[setting])]
        ).values()
        done.result(30)
        del admin
        stored = files_with(tmp_path, b"made-up-word")
        assert stored and not [path for path in stored if is_open_to_others(path, tmp_path)]
        assert staged_by_git(tmp_path) == {"ready.json"}


def test_a_stored_metadata_log_is_closed_unless_the_group_may_write(tmp_path):
    (tmp_path / "data").mkdir()
    (tmp_path / "data/notes.txt").touch()
    assert run_here("format", "--data-dir", str(tmp_path / "data"), "--standalone").returncode == 0
    assert not (tmp_path / "data/.gitignore").exists(), "this directory has a file of the user"
    log = tmp_path / "data/__cluster_metadata-0"
    assert log.stat().st_mode & 0o777 == 0o700
    for stored, wanted in (0o755, 0o700), (0o775, 0o770):
        log.chmod(stored)
        with started(tmp_path, "--data-dir", "data"):
            assert log.stat().st_mode & 0o777 == wanted


def test_an_empty_directory_and_a_stored_default_one_are_hidden_from_git(tmp_path):
    (tmp_path / "empty").mkdir()
    for name in "empty", "klamm-data":
        assert run_here("format", "--data-dir", str(tmp_path / name), "--standalone").returncode == 0
    (tmp_path / "klamm-data/.gitignore").unlink()
    with started(tmp_path):
        assert staged_by_git(tmp_path) == {"ready.json"}


@pytest.mark.parametrize("exists", [False, True], ids=["new", "the user's"])
def test_the_secure_folder_keeps_its_secrets_apart(tmp_path, exists):
    folder = tmp_path / "klamm-secure"
    if exists:
        folder.mkdir()
        (folder / "notes.txt").touch()
    with started(tmp_path, "--memory", "--secure", "mtls,oauth"):
        pass
    assert {path.name for path in (folder / "klamm-private").iterdir()} == {*NODES_SECRETS, ".gitignore"}
    assert not NODES_SECRETS & {path.name for path in folder.iterdir()}
    secrets = [*files_with(folder, b"PRIVATE KEY", b"admin-secret"), folder / "client.p12"]
    staged = {tmp_path / name for name in staged_by_git(tmp_path)}
    assert not [path for path in secrets if path in staged or is_open_to_others(path, tmp_path)]
    assert (folder / "notes.txt" in staged) is exists


def test_a_stored_secure_folder_is_migrated_without_changing_a_file(tmp_path):
    with tarfile.open(RECORDED) as archive:
        archive.extractall(tmp_path, [each for each in archive if each.name.startswith("secure")], filter="data")
    folder = tmp_path / "secure"
    kept = {name: (folder / name).read_bytes() for name in ("ca.pem", "klamm-ca.key", "klamm-node.secret")}
    for _ in range(2):
        files = preset(["mtls"], folder, "127.0.0.1", 0).files
        assert kept_secret(folder) == kept["klamm-node.secret"].decode().strip()
    assert kept == {name: next(folder.rglob(name)).read_bytes() for name in kept}
    assert NODES_SECRETS & {path.name for path in folder.iterdir() if not path.is_symlink()} == set()
    assert (folder / "server.pem").samefile(files.server), "Kafka's nodes of an earlier hand-over use this path"
    staged = {tmp_path / name for name in staged_by_git(tmp_path)}
    assert {path for path in files_with(folder, b"PRIVATE KEY") if not path.is_symlink()}.isdisjoint(staged)


def plan(tmp_path, secure, environ=(), **options):
    spec = ClusterSpec(memory=True, port=0, secure=secure, secure_dir=str(tmp_path / "secure"), **options)
    return plan_cluster(spec, dict(environ))


OWN_LOGIN = {
    "listener.name.sasl_plaintext.plain.sasl.jaas.config": (
        'org.apache.kafka.common.security.plain.PlainLoginModule required user_ann="tea";'
    )
}


@pytest.mark.parametrize(
    ("secure", "environ", "options"),
    [
        *((kind, {}, {"host": "0.0.0.0"}) for kind in ("plain", "tls,scram", "oauth", "iam")),
        ("scram", {}, {"host": "0.0.0.0", "brokers": 2}),
        ("scram", {}, {"settings": {"listeners": "SASL_PLAINTEXT://:0"}}),
        ("plain", {"KLAMM_SECURE_PASSWORDS": "admin=own,bob=bob-secret"}, {"host": "0.0.0.0"}),
    ],
)
def test_published_passwords_are_refused_off_loopback(tmp_path, secure, environ, options):
    with pytest.raises(Refusal) as refusal:
        plan(tmp_path, secure, environ, **options)
    assert [each.kind for each in refusal.value.findings] == [Kind.PUBLIC_PASSWORDS]
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("secure", "environ", "options"),
    [
        ("scram", {}, {"host": "127.0.0.2"}),
        ("tls", {}, {"host": "0.0.0.0"}),
        ("mtls,scram", {}, {"host": "0.0.0.0"}),
        ("scram", {}, {"host": "0.0.0.0", "allow": ["public-passwords"]}),
        ("scram", {"KLAMM_SECURE_PASSWORDS": "admin=own"}, {"host": "0.0.0.0"}),
        ("scram", {"KLAMM_IN_CONTAINER": "1"}, {"host": "0.0.0.0"}),
        ("plain", {}, {"host": "0.0.0.0", "settings": OWN_LOGIN}),
    ],
)
def test_other_secured_brokers_start(tmp_path, secure, environ, options):
    assert plan(tmp_path, secure, environ, **options).preset is not None


def can_log_in(ready, mechanism, user, password):
    with WireClient(ready["bootstrap_servers"]) as client:
        try:
            client.authenticate(SaslLogin(mechanism, user, password))
        except (KafkaError, OSError):
            return False
    return True


@pytest.mark.parametrize(("secure", "mechanism"), [("plain", "PLAIN"), ("scram", "SCRAM-SHA-512")])
def test_own_passwords_replace_the_stored_published_ones(tmp_path, secure, mechanism):
    with started(tmp_path, "--secure", secure) as (_, ready):
        assert can_log_in(ready, mechanism, "bob", "bob-secret")
    with started(tmp_path, "--secure", secure, KLAMM_SECURE_PASSWORDS="admin=first word,alice=a=b") as (_, ready):
        assert can_log_in(ready, mechanism, "admin", "first word") and can_log_in(ready, mechanism, "alice", "a=b")
        assert not any(can_log_in(ready, mechanism, name, f"{name}-secret") for name in ("admin", "alice", "bob"))
    settings = str(tmp_path / "klamm-secure/client.properties")
    for variables in {"KLAMM_SECURE_PASSWORDS": "admin=zweites Wort für=alle"}, {}:  # the last ones stay
        with started(tmp_path, "--secure", secure, **variables) as (_, ready):
            assert can_log_in(ready, mechanism, "admin", "zweites Wort für=alle")
            listed = run_here("topics", "list", "-b", ready["bootstrap_servers"], "--command-config", settings)
            assert listed.returncode == 0


@pytest.mark.parametrize("text", ["hunter2", "alice=hunter2", "admin=", "admin=hunter2,eve=x", "admin=hunter2,x"])
def test_invalid_passwords_are_refused_without_showing_them(tmp_path, text):
    with pytest.raises(ValueError, match="KLAMM_SECURE_PASSWORDS") as error:
        plan(tmp_path, "plain", {"KLAMM_SECURE_PASSWORDS": text})
    assert "hunter2" not in str(error.value)


def test_the_users_super_users_are_kept(tmp_path):
    (node,) = plan(tmp_path, "plain,acl", {"KAFKA_SUPER_USERS": "User:carol"}).nodes
    assert node.overrides["super.users"] == "User:admin;User:carol;User:klamm-node"


@pytest.mark.parametrize(("kind", "passwords"), [("mtls", ""), ("plain", "admin=own-1,alice=own-2,bob=own-3")])
def test_a_gitignore_of_the_user_must_cover_the_secrets(tmp_path, monkeypatch, kind, passwords):
    monkeypatch.setenv("KLAMM_SECURE_PASSWORDS", passwords)
    folder = tmp_path / "certs"
    folder.mkdir()
    (folder / ".gitignore").write_text("*.bak\n")
    before = staged_by_git(tmp_path)
    done = run_here("start", "--memory", "--secure", kind, "--secure-dir", str(folder))
    assert done.returncode and "git would see the secrets in client." in done.stderr
    assert [path.name for path in folder.iterdir()] == [".gitignore"]
    (folder / ".gitignore").write_text("client.*\nalice.pem\nbob.pem\n")
    with started(tmp_path, "--memory", "--secure", kind, "--secure-dir", "certs"):
        staged = {tmp_path / name for name in staged_by_git(tmp_path) - before}
        assert staged.isdisjoint(files_with(folder, b"PRIVATE KEY", b"own-1"))
