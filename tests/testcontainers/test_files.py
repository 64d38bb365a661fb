"""A container's paths lead to its own files, and it writes only those that the user has mounted as writable."""

import io
import os
import tarfile

import pytest

from klamm.testcontainers.errors import ApiError, Refused
from klamm.testcontainers.files import Files

pytestmark = pytest.mark.posix("containers have the paths of Linux")


@pytest.mark.parametrize(
    "text",
    [
        "a=/b\r\n  ssl.truststore.location = ROOT/a b.pem \r\nssl.keystore.location=ROOT/k",
        "sasl.oauthbearer.token.endpoint.url=file:ROOT/token",
        "-Djava.security.auth.login.config=ROOT/jaas -Djavax.net.ssl.trustStore=ROOT/t -Da.trustStorePassword=/x",
    ],
)
def test_paths_in_settings(tmp_path, text):
    files = Files(tmp_path / "root")
    assert files.with_real_paths(text.replace("ROOT", "/..")) == text.replace("ROOT", str(files.root))


@pytest.fixture
def files(tmp_path):
    files = Files(tmp_path / "root")
    files.mount(tmp_path / "rw", "/rw", is_read_only=False)
    files.mount(tmp_path / "ro", "/ro", is_read_only=True)
    return files


def archive_of(name):
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as tar:
        tar.addfile(tarfile.TarInfo(name))
    return packed.getvalue()


@pytest.mark.parametrize("target", ["../ro", "../ro/new", "..", "../missing"])
@pytest.mark.parametrize("path", ["link", "link/folder/file"])
def test_no_write_follows_a_link_out_of_its_mount(files, tmp_path, target, path):
    (tmp_path / "rw/link").symlink_to(target)
    before = list(os.walk(tmp_path))
    with pytest.raises(ApiError, match="out of /rw"):
        files.extract("/rw", archive_of(path))
    with pytest.raises(PermissionError, match="out of /rw"):
        files.writable_tree("/rw")
    assert list(os.walk(tmp_path)) == before


def test_a_link_may_stay_inside_its_mount(files, tmp_path):
    (tmp_path / "rw/link").symlink_to(".")
    files.writable("/rw/link/file").write_text("text")
    assert (files.writable_tree("/rw") / "file").read_text() == "text"


def test_a_log_directory_cannot_contain_a_read_only_mount(files):
    with pytest.raises(PermissionError, match="Read-only"):
        files.writable_tree("/")


def test_an_oversized_archive_writes_nothing(files):
    large = tarfile.TarInfo("large")
    large.size = 3 << 30
    with pytest.raises(Refused, match="more than 2 GiB"):
        files.extract("/tmp", tarfile.TarInfo("small").tobuf() + large.tobuf())
    assert list(files.real("/tmp").iterdir()) == []


def test_a_mount_covers_the_folders_of_the_image_but_no_other_mount(files, tmp_path):
    files.mount(tmp_path / "new/folder", "/etc/kafka", is_read_only=False)
    for target in ("/etc", "/etc/kafka", "/etc/kafka/secrets", "/"):
        with pytest.raises(Refused):
            files.mount(tmp_path / "refused", target, is_read_only=False)
    assert list(files.real("/etc/kafka").iterdir()) == []
    assert not (tmp_path / "refused").exists()


def test_the_socket_of_an_engine_is_not_mounted(files, tmp_path):
    before = list(os.walk(tmp_path))
    files.mount(tmp_path / "run/docker.sock", "/var/run/docker.sock", is_read_only=False)
    assert list(os.walk(tmp_path)) == before
