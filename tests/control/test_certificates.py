"""`rotate_certificates`, judged by Python's TLS client and by librdkafka."""

import socket
import ssl

import pytest

from klamm.presets.certificates import certificates, rotated_certificate
from klamm.system.addresses import split_address
from klamm.testing import Cluster, ControlError
from tests.control.members import produce, producer_of


def presented_serial(cluster, address):
    context = ssl.create_default_context(cafile=cluster.client_config["ssl.ca.location"])
    host, port = split_address(address)
    with socket.create_connection((host, port)) as plain, context.wrap_socket(plain, server_hostname=host) as tls:
        return int(tls.getpeercert()["serialNumber"], 16)


def presented_serials(cluster):
    return {presented_serial(cluster, node.bootstrap_servers) for node in cluster.nodes.values()}


@pytest.mark.parametrize("options", [{}, {"brokers": 3, "process": True}], ids=str)
def test_new_connections_get_the_new_certificate_also_after_a_restart_or_a_pause(options):
    with Cluster(secure="tls", topics=["t"], **options) as cluster:
        first = presented_serials(cluster)
        second = {int(cluster.rotate_certificates()["serial_number"], 16)}
        assert presented_serials(cluster) == second != first
        cluster.node(1, "restart", timeout=60)
        assert presented_serials(cluster) == second
        cluster.node(1, "pause")
        third = {int(cluster.rotate_certificates()["serial_number"], 16)}
        cluster.node(1, "resume")
        assert presented_serials(cluster) == third != second
        produce(cluster, "t", b"tea")


@pytest.mark.parametrize("undo", ["recover", "reset", "restore"])
def test_an_expired_certificate_stops_only_new_connections_until_it_is_undone(undo):
    with Cluster(secure="tls", topics=["t"], control=True) as cluster:
        prepared, valid = cluster.snapshot(), int(cluster.rotate_certificates()["serial_number"], 16)
        connected = producer_of(cluster)
        connected.produce("t", b"before")
        assert connected.flush(30) == 0
        cluster.rotate_certificates(expired=True)
        with pytest.raises(ssl.SSLCertVerificationError, match="certificate has expired"):
            presented_serials(cluster)
        presented_serial(cluster, cluster.control_url.removeprefix("https://"))
        connected.produce("t", b"during")
        assert connected.flush(30) == 0
        assert "the brokers present an expired certificate" in cluster.report()["text"]
        getattr(cluster, undo)(*([prepared] if undo == "restore" else []))
        assert presented_serials(cluster) == {valid}


def test_it_needs_the_presets_key_store(tmp_path):
    with Cluster(secure="plain") as cluster, pytest.raises(ControlError, match='start it with secure="tls"'):
        cluster.rotate_certificates()
    own = {"ssl.keystore.location": str(certificates(tmp_path, "localhost", "admin").server)}
    with Cluster(secure="tls", config=own) as cluster, pytest.raises(ControlError, match="replace the preset's"):
        cluster.rotate_certificates()


def test_it_needs_the_key_of_the_ca_which_replaces_no_foreign_file(tmp_path):
    key_file = tmp_path / "klamm-private/klamm-ca.key"
    files = certificates(tmp_path, "localhost", "admin")
    key_file.unlink()
    with pytest.raises(ValueError, match=r"Delete .*server\.pem"):
        rotated_certificate(files, is_expired=False)
    files.server.unlink()
    assert rotated_certificate(certificates(tmp_path, "localhost", "admin"), is_expired=False).pem
    key_file.write_text("the user's")
    certificates(tmp_path, "another.example", "admin")
    assert key_file.read_text() == "the user's"
