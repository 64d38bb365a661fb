"""What reaches the user's container engine. A small server of the test stands in for it."""

import hashlib
import socket

import pytest
from docker import errors

from klamm.testcontainers.real_engine import find_address
from tests.testcontainers.conftest import port_of, running
from tests.testcontainers.stand_in_engine import engine as engine

pytestmark = pytest.mark.posix("the endpoint is a Unix socket")


def test_other_images_go_to_the_engine_and_only_marked_new_resources_are_removed(engine, request):
    with running(docker_host=engine.url) as endpoint:
        api, marked = endpoint.docker.api, {"labels": {"session": "1"}}
        ryuk = endpoint.run("testcontainers/ryuk:0.8.1", ports={8080: None})
        connection = socket.create_connection(("127.0.0.1", port_of(ryuk, 8080)), 30)
        request.addfinalizer(connection.close)  # closing it sooner would start the cleanup
        connection.sendall(b"label=session%3D1\n")
        assert connection.recv(4) == b"ACK\n"
        api.create_network("net", **marked)
        kafka = endpoint.run(name="kafka", network="net", **marked)
        for volume in ("old", "new"):
            api.create_volume(volume, **marked)
        api.create_container("postgres", host_config={"NetworkMode": "net"}, **marked)
        api.create_container("zookeeper", labels={"session": "2"})
        api.start("postgres")
        with pytest.raises(errors.APIError, match="connect cannot reach kafka:9092"):
            api.create_container(
                "connect", environment={"A": "PLAINTEXT://kafka:9092"}, host_config={"NetworkMode": "net"}
            )
        assert list(api.inspect_network("net")["Containers"]) == [kafka.id]
        assert [each["Id"] for each in api.containers()] == [kafka.id, ryuk.id, "real"]
        assert "postgres shared a network with Kafka" in endpoint.end(1)
    changes = [each for each in engine.requests if not each.startswith("GET")]
    assert changes == [
        "POST /networks/create", "POST /volumes/create", "POST /volumes/create", "POST /containers/create",
        "POST /containers/create", "POST /containers/postgres/start",
        "DELETE /containers/postgres", "DELETE /networks/net", "DELETE /volumes/new",
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("address", "reason"),
    [("unix:///no/such/socket", "does not respond"), ("tcp://engine.invalid:2375", "only a container engine on this")],
)
def test_kafka_works_without_a_usable_engine_and_other_images_say_why(address, reason):
    with running(docker_host=address) as endpoint:
        endpoint.docker.networks.create("net")
        assert endpoint.run(network="net").status == "running"
        with pytest.raises(errors.APIError, match=f"postgres needs a container engine, but .*{reason}"):
            endpoint.run("postgres")


def test_the_engine_of_dockers_current_context_is_found(tmp_path):
    meta = tmp_path / ".docker/contexts/meta" / hashlib.sha256(b"colima").hexdigest()
    meta.mkdir(parents=True)
    (meta / "meta.json").write_text('{"Endpoints": {"docker": {"Host": "unix:///colima.sock"}}}')
    (tmp_path / ".docker/config.json").write_text('{"currentContext": "colima"}')
    assert find_address({"HOME": str(tmp_path)}) == "unix:///colima.sock"
    assert find_address({"HOME": str(tmp_path), "DOCKER_HOST": "unix:///own"}) == "unix:///own"
