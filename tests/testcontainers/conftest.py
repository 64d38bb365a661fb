"""A running `klamm testcontainers`, and Docker's Python client for it."""

import contextlib
import io
import os
import subprocess
import sys
import tarfile

import docker
import pytest

WAITING = "import os, sys; print(os.environ['DOCKER_HOST'], flush=True); sys.exit(int(sys.stdin.readline() or 0))"


def command(*words, docker_host="none"):
    """The tests must never use this machine's own engine."""
    return [sys.executable, "-m", "klamm", "testcontainers", "--docker-host", docker_host, *words]


class Endpoint:
    def __init__(self, *options, docker_host="none"):
        words = command(*options, "--", sys.executable, "-c", WAITING, docker_host=docker_host)
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        self.process = subprocess.Popen(words, text=True, **pipes)
        self.address = self.process.stdout.readline().strip()
        # With an empty address, the Docker client would connect to this machine's own engine.
        assert self.address, f"the endpoint did not start: {self.process.communicate(timeout=60)[1]}"
        self.docker = docker.DockerClient(self.address, timeout=100)

    def run(self, image="apache/kafka:4.1.0", files=None, **options):
        container = self.docker.containers.create(image, **options)
        for path, content in (files or {}).items():
            copy(container, path, content)
        container.start()
        container.reload()
        return container

    def end(self, status=0):
        """Let the command exit, and return what klamm has printed."""
        self.docker.close()
        errors = self.process.communicate(f"{status}\n", timeout=60)[1]
        assert (self.process.returncode, "Traceback" in errors) == (status, False), errors
        return errors


def copy(container, path, content):
    data, packed = content if isinstance(content, bytes) else content.encode(), io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as tar:
        member = tarfile.TarInfo(path)
        member.size = len(data)
        tar.addfile(member, io.BytesIO(data))
    container.put_archive("/", packed.getvalue())


def port_of(container, port=9092):
    container.reload()
    return int(container.ports[f"{port}/tcp"][0]["HostPort"])


@contextlib.contextmanager
def running(*options, **named):
    if os.name != "posix":
        pytest.skip("the endpoint is a Unix socket")
    endpoint = Endpoint(*options, **named)
    try:
        yield endpoint
    finally:
        if endpoint.process.poll() is None:
            endpoint.end()


@pytest.fixture(scope="module")
def shared():
    with running() as endpoint:
        yield endpoint


@pytest.fixture
def endpoint(shared):
    yield shared
    for container in shared.docker.containers.list(all=True):
        print(container.name, container.ports, container.logs().decode(errors="replace"))  # shown if the test fails
        container.remove(force=True)
