"""The real Compose, with an endpoint that stays."""

import json
import os
import re
import signal
import subprocess

import pytest

from compat.harness.docker_endpoint import compose_program, lasting_endpoint

pytestmark = [
    pytest.mark.skipif(os.name != "posix", reason="the endpoint is a Unix socket"),
    pytest.mark.needs("micromamba"),
]

SERVER = "--bootstrap-server kafka:9092"
KAFKA = {
    "image": "apache/kafka:4.1.0",
    "ports": ["9092"],
    "volumes": ["data:/var/lib/kafka/data"],
    "environment": {"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://kafka:9092", "KAFKA_LOG_DIRS": "/var/lib/kafka/data"},
    "healthcheck": {"test": f"/opt/kafka/bin/kafka-topics.sh {SERVER} --list", "interval": "1h"},
    "restart": "unless-stopped",
}
SETUP = {
    "image": "apache/kafka:4.1.0",
    "depends_on": {"kafka": {"condition": "service_healthy"}},
    "command": f"kafka-topics.sh {SERVER} --create --topic orders",
}
READ = f"exec -T kafka kafka-console-consumer {SERVER} --topic orders --from-beginning --max-messages 2"


class Project:
    def __init__(self, endpoint, folder):
        self.endpoint = endpoint
        self.folder = folder
        self.progress = ""
        """What Compose has written to its standard error."""

    def define(self, **services):
        content = {"name": "shop", "services": services, "volumes": {"data": {}}}
        (self.folder / "compose.yaml").write_text(json.dumps(content))

    def begin(self, arguments):
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        command = [compose_program(), *arguments.split()]
        return subprocess.Popen(command, cwd=self.folder, env=self.endpoint.environ, text=True, **pipes)

    def run(self, arguments, stdin="", status=0):
        process = self.begin(arguments)
        output, errors = process.communicate(stdin, timeout=120)
        assert process.returncode == status, output + errors + self.endpoint.printed()
        self.progress += errors
        return errors if status else output


@pytest.fixture
def project(tmp_path):
    with lasting_endpoint() as endpoint:
        yield Project(endpoint, tmp_path)


def read_until(process, text):
    assert any(text in line for line in process.stdout), process.stderr.read()


def test_everyday_commands(project):
    project.define(kafka=KAFKA, setup=SETUP)
    project.run("up --wait kafka")
    assert "(healthy)" in project.run("ps")
    first = project.run("ps -q kafka")
    assert "Created topic orders" in project.run("run --rm -T setup")
    project.run(f"exec -T kafka kafka-console-producer {SERVER} --topic orders", "tea\ncake\n")
    project.run("up -d kafka")
    assert project.run("ps -a -q") == first

    (project.folder / "note").write_text("text")
    project.run("cp note kafka:/tmp/")
    project.run("cp kafka:/tmp/note copy")
    assert (project.folder / "copy").read_text() == "text"

    project.run("restart kafka")
    project.run("up -d --force-recreate kafka")
    assert project.run("ps -q kafka") != first
    project.run("down")
    assert project.run("ps -a -q") == ""
    project.endpoint.stop()
    project.endpoint.start()
    project.run("up --wait kafka")
    assert project.run(READ).split() == ["tea", "cake"]

    project.run("down -v")
    project.run("up --wait kafka")
    assert project.run(f"exec -T kafka kafka-topics {SERVER} --list") == ""
    assert "no effect" not in project.endpoint.printed() + project.progress
    assert "kafka the broker advertises only the name kafka" in project.progress


def test_up_in_the_foreground_and_following_the_log(project):
    project.define(kafka=KAFKA, setup=SETUP)
    up = project.begin("up")
    read_until(up, "Created topic orders")
    logs = project.begin("logs -f kafka")
    read_until(logs, "Kafka Server started")
    up.send_signal(signal.SIGTERM)
    up.communicate(timeout=120)
    logs.terminate()
    logs.communicate(timeout=120)
    assert sorted(project.run("ps -a --format {{.Service}}={{.ExitCode}}").split()) == ["kafka=143", "setup=0"]


def test_a_recreated_container_of_confluents_image_keeps_its_topics(project):
    project.define(kafka={"image": "confluentinc/cp-kafka:8.0.0"})
    project.run("up -d")
    project.run(f"exec -T kafka kafka-topics {SERVER} --create --topic orders")
    for option, topics in ("", "orders\n"), ("--renew-anon-volumes", ""):
        project.run(f"up -d --force-recreate {option}")
        assert project.run(f"exec -T kafka kafka-topics {SERVER} --list") == topics
    project.run("down")
    assert list(project.endpoint.home.rglob("*.log")) == []


def test_failures_reach_the_user(project):
    project.define(kafka=KAFKA, setup=SETUP | {"command": "sh -c 'exit 7'"}, db={"image": "postgres:16"})
    assert "--skip-others" in project.run("up -d", status=1).splitlines()[-1]
    project.run("up --exit-code-from setup setup", status=7)
    project.define(kafka=KAFKA | {"healthcheck": {"test": "nc -z localhost 1", "interval": "0.1s"}})
    assert "is unhealthy" in project.run("up --wait", status=1)


def test_a_cluster_with_separate_roles(project):
    def node(number, role, name):
        listener = "CONTROLLER" if role == "controller" else "PLAINTEXT"
        variables = {
            "KAFKA_NODE_ID": number,
            "KAFKA_PROCESS_ROLES": role,
            "KAFKA_LISTENERS": f"{listener}://{name}:9092",
            "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
            "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@boss:9092",
        }
        return {"image": "apache/kafka", "environment": variables, "healthcheck": {"test": f"nc -z {name} 9092"}}

    project.define(boss=node(1, "controller", "boss"), kafka=node(2, "broker", "kafka"), two=node(3, "broker", "two"))
    project.run("up --wait")
    assert "Created" in project.run(f"exec -T two kafka-topics {SERVER} --create --topic t --replication-factor 2")
    project.run("down")


def test_other_services_are_skipped(tmp_path):
    def after(**conditions):
        return {"depends_on": {name: {"condition": f"service_{each}"} for name, each in conditions.items()}}

    (tmp_path / "Dockerfile").write_text("FROM scratch")
    with lasting_endpoint("--skip-others") as endpoint:
        project = Project(endpoint, tmp_path)
        project.define(
            kafka=KAFKA,
            db={"image": "postgres:16", "restart": "always", "volumes": ["data:/data"]},
            migrate={"build": "."} | after(db="healthy"),
            setup=SETUP | after(kafka="healthy", migrate="completed_successfully"),
            app={"build": ".", "pull_policy": "build"} | after(setup="completed_successfully", db="started"),
        )
        endpoint.environ["DOCKER_BUILDKIT"] = "0"  # for `pull_policy`, if this machine has buildx
        project.run("up -d --wait")
        assert set(re.findall(r"(\w+) skipped, nothing runs", project.progress)) == {"db", "migrate", "app"}
        assert "Created topic orders" in project.run("logs setup")
        assert "skipped, nothing runs" in project.run("logs db")
        project.run("down -v --rmi all")
