"""`--secure` keeps its CA. The judge is a TLS handshake of a client that has copies of the first files."""

import contextlib
import datetime
import shutil
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from klamm.presets import certificates as module
from klamm.presets.certificates import CertificateFiles, certificates

NAMES = [path.as_posix() for path in CertificateFiles.of(Path())]
SERVER = "klamm-private/server.pem"


def start(folder, host="127.0.0.1"):
    return certificates(folder, host, "admin", "alice")


def connects(folder, clients_folder, host="localhost", user="client"):
    """Return whether a client and a broker that requires its certificate complete their handshake."""
    broker = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=folder / "ca.pem")
    broker.verify_mode = ssl.CERT_REQUIRED
    broker.load_cert_chain(folder / SERVER)
    client = ssl.create_default_context(cafile=clients_folder / "ca.pem")
    client.load_cert_chain(clients_folder / f"{user}.pem", clients_folder / "client.key" if user == "client" else None)
    there, back = ssl.MemoryBIO(), ssl.MemoryBIO()
    sides = client.wrap_bio(back, there, server_hostname=host), broker.wrap_bio(there, back, server_side=True)
    try:
        for side in sides * 2:
            with contextlib.suppress(ssl.SSLWantReadError):
                side.do_handshake()
    except ssl.SSLCertVerificationError:
        return False
    return all(side.getpeercert() for side in sides)


@pytest.fixture
def folders(tmp_path, monkeypatch):
    """Return a function that creates the broker's directory some days ago, and a client's copy of it."""

    def create(*, has_key=True, days_ago=0):
        with monkeypatch.context() as patched:
            then = module._now() - datetime.timedelta(days=days_ago)
            patched.setattr(module, "_now", lambda: then)
            patched.setattr(socket, "gethostname", lambda: "laptop.local")
            start(tmp_path / "broker")
        if not has_key:
            (tmp_path / "broker/klamm-private/klamm-ca.key").unlink()
        return tmp_path / "broker", shutil.copytree(tmp_path / "broker", tmp_path / "client")

    monkeypatch.setattr(socket, "gethostname", lambda: "laptop.office.example")
    return create


def contents(folder):
    return {path.name: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_new_names_are_added_and_nothing_else_changes(folders, caplog):
    broker, client = folders()
    start(broker, "first.example")
    start(broker, "0:0::2")
    for host in ("laptop.local", "laptop.office.example", "first.example", "::2"):
        assert connects(broker, client, host) and connects(broker, client, host, "alice")
    renewed = contents(broker)
    assert {name for name, _ in renewed.items() ^ contents(client).items()} == {"server.pem"}
    for host in ("first.example", "0:0::2"):
        start(broker, host)
    assert contents(broker) == renewed and not caplog.text


@pytest.mark.parametrize(("host", "warns"), [("127.0.0.1", False), ("0.0.0.0", True)])
def test_a_new_machine_name_changes_nothing_without_the_key(folders, host, warns, caplog):
    broker, client = folders(has_key=False)
    start(broker, host)
    assert contents(broker) == contents(client)
    assert ["machine's name laptop.office.example" in message for message in caplog.messages] == [True] * warns


@pytest.mark.posix("it needs file modes")
def test_a_read_only_directory_works_unless_it_lacks_a_needed_certificate(folders, caplog):
    broker, client = folders()
    (broker / "alice.pem").unlink()
    for each in broker, broker / "klamm-private":
        each.chmod(0o555)
    try:
        start(broker)
        with pytest.raises(PermissionError):
            start(broker, "new.example")
    finally:
        for each in broker, broker / "klamm-private":
            each.chmod(0o755)
    [warning] = caplog.messages
    assert "writing alice.pem, server.pem failed" in warning and connects(broker, client)


def test_a_file_with_the_cas_of_two_clusters_stays(folders, tmp_path, caplog):
    broker, client = folders()
    both = start(tmp_path / "other").authority.read_bytes() + (broker / "ca.pem").read_bytes()
    (broker / "ca.pem").write_bytes(both)
    start(broker)
    (broker / SERVER).unlink()
    start(broker)
    assert (broker / "ca.pem").read_bytes() == both and connects(broker, client) and not caplog.text


@pytest.mark.parametrize("written_count", range(1, 8))
@pytest.mark.parametrize("is_first", [True, False], ids=["first", "expired"])
def test_after_a_crash_the_next_startup_gets_a_ca_with_its_key(folders, tmp_path, monkeypatch, is_first, written_count):
    broker = tmp_path / "new" if is_first else folders(days_ago=4000)[0]
    write, written = module.write_private, []

    def write_or_crash(path, content):
        if len(written) == written_count:
            raise SystemExit
        written.append(path)
        write(path, content)

    with monkeypatch.context() as patched, pytest.raises(SystemExit):
        patched.setattr(module, "write_private", write_or_crash)
        start(broker)
    start(broker)
    client = shutil.copytree(broker, tmp_path / "copy")
    start(broker, "later.example")
    assert connects(broker, client, "later.example")


@pytest.mark.parametrize("has_key", [True, False])
def test_a_missing_file_keeps_the_ca(folders, has_key, caplog):
    broker, client = folders(has_key=has_key)
    for name in [*NAMES, "alice.pem"] if has_key else [name for name in NAMES if name != SERVER]:
        (broker / name).unlink()
        start(broker)
        assert (broker / name).exists() and connects(broker, client) and connects(broker, broker), name
    assert not caplog.text


def test_expired_certificates_keep_the_ca(folders, caplog):
    broker, client = folders(days_ago=400)
    assert not connects(broker, client)
    start(broker)
    for name in ("client.pem", "client.key", "alice.pem"):
        shutil.copy(broker / name, client)
    assert connects(broker, client) and connects(broker, client, user="alice") and not caplog.text


@pytest.mark.parametrize(
    ("options", "host", "deleted", "cause"),
    [
        ({"days_ago": 4000}, "localhost", [], "it has expired"),
        ({"has_key": False}, "new.example", [], "server.pem is not valid for new.example, and the old CA's key"),
        ({"has_key": False}, "localhost", [SERVER], "server.pem is missing"),
        ({"has_key": False}, "localhost", ["client.key", "client.p12"], "the client certificate is missing"),
        ({"has_key": False}, "localhost", ["ca.pem", "truststore.p12", "client.p12"], "ca.pem is missing"),
    ],
)
def test_a_new_ca_comes_with_one_warning_and_then_stays(folders, options, host, deleted, cause, caplog):
    broker, client = folders(**options)
    for name in deleted:
        (broker / name).unlink()
    start(broker, host)
    assert not connects(broker, client) and connects(broker, broker, host) and connects(broker, broker, user="alice")
    start(broker, "later.example")
    [warning] = caplog.messages
    assert f"because {cause}" in warning and "Give clients the new ca.pem" in warning


def test_the_users_own_files_are_used_under_a_new_machine_name(folders, monkeypatch):
    with monkeypatch.context() as patched:
        patched.setattr(module, "_AUTHORITY", "Example Inc")
        broker, client = folders()
    start(broker)
    assert contents(broker) == contents(client)


def test_nodes_that_start_together_get_one_ca_and_all_their_names(tmp_path, caplog):
    hosts = [f"node{number}.example" for number in range(3)]
    with ThreadPoolExecutor() as threads:
        list(threads.map(start, [tmp_path] * len(hosts), hosts))
    assert all(connects(tmp_path, tmp_path, host) for host in hosts) and not caplog.text
