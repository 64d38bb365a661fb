"""`--skip-others`: accepts the services of a Compose project that klamm cannot serve, and runs nothing for them.

This is an exception to the rule that klamm reports no success that it has not checked. So Compose's output and the
service's log both say that it is skipped, and a project's Kafka is never skipped into a success.

Compose builds or pulls only the images that are missing. So the endpoint also says that every image exists.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterable
from typing import Final

from klamm.system.command_lines import join_command
from klamm.testcontainers.companions import registry_problem
from klamm.testcontainers.container import Container
from klamm.testcontainers.docker_requests import ContainerSpec, HealthCheck, repository_of
from klamm.testcontainers.errors import Refused
from klamm.testcontainers.health import Probe
from klamm.testcontainers.messages import COMPOSE_SERVICE, write_line
from klamm.testcontainers.options import Options
from klamm.testcontainers.output import now_s

SKIPPED: Final = "skipped"
"""The kind of a skipped service's container."""
ADVICE: Final = "To start a Compose project without the services that klamm cannot serve, pass --skip-others to klamm."
_PROJECT: Final = "com.docker.compose.project"
_NEVER_RUN: Final = HealthCheck([], interval_s=0, timeout_s=0, start_period_s=0, retries=1)
"""Gives a service a health status even if its file has no check, because others may wait for that of its image."""
_POLL_S: Final = 0.5
_OTHER_SERVERS: Final = re.compile(
    r"""
    (?: ^ | [;&|(] | (?<!\\)\n | (?<![\w.-]) (?:exec|nohup|env|then|else|do|(?:ba)?sh(?:\s+-\w+)*) \s )  # a command
    \s* (?:\w+=\S*\s+)* (?:\S*/)?  # its variables and its folder
    (connect-(?:distributed|standalone|mirror-maker)|kafka-mirror-maker) (?:\.sh)? (?![\w.-])
    """,
    re.VERBOSE,
)
"""A command that starts one of the servers in Kafka's images that klamm lacks. A topic may have such a name too."""
_BROKER_IMAGE: Final = re.compile(r"(^|/|cp-[\w-]*)(kafka|redpanda)(-native)?(:[^/]*)?(@.*)?$|fast-data-dev")
_BROKER_SERVICE: Final = re.compile(r"((kafka|redpanda)([-_]?(broker|server))?|broker)[-_]?[0-9]*")
_BROKER_PORTS: Final = ("9092/tcp", "19092/tcp", "29092/tcp")
_BROKER_COMMAND: Final = re.compile(
    r"kafka-server-start|redpanda start|start-kafka|(confluent|kafka)/docker/run|kafka/run\.sh"
)
_BROKER_SETTINGS: Final = ("advertised.listeners", "advertised.host.name", "listeners", "process.roles")


def may_skip(spec: ContainerSpec, options: Options) -> bool:
    return options.skips_others and _is_service(spec)


def _is_service(spec: ContainerSpec) -> bool:
    """Return whether `compose up` has created a container. `compose run` asks for its service's result."""
    return COMPOSE_SERVICE in spec.labels and spec.labels.get("com.docker.compose.oneoff") != "True"


def could_be_skipped(container: Container) -> bool:
    """Return whether `--skip-others` would have skipped one of klamm's containers."""
    return _is_service(container.spec) and bool(missing_feature(container.spec, container.kind))


def missing_feature(spec: ContainerSpec, kind: str) -> str:
    """Return why klamm cannot serve a container although it knows its image, or "".

    A setup service is never skipped, even if it will fail, because the user would miss its topics.
    """
    server = _OTHER_SERVERS.search(spec.command_line)
    if kind == "kafka" and server and not _starts_broker(spec):
        return f"klamm cannot run {server[1]}"
    if kind == "registry":
        return registry_problem(spec.environ)
    return ""


def stand_in(spec: ContainerSpec) -> ContainerSpec:
    """Return a skipped service without its ports and folders, which the user may need for the real program.

    Its named volumes stay, or Compose would recreate it at each `up`.
    """
    return spec._replace(
        network_mode="bridge",
        aliases={key: names for key, names in spec.aliases.items() if not key.startswith("container:")},
        bindings={},
        publishes_all=False,
        mounts=[each for each in spec.mounts if each.is_volume],
        health_check=_NEVER_RUN,
        restart_policy="",
    )


def warning(skipped: Container, containers: Iterable[Container]) -> str:
    """Return the warning for Compose's output. Its beginning must suffice, because a terminal may cut it off."""
    # Compose creates all containers before it starts one, so the project's broker may still follow.
    if _is_only_broker(skipped, containers):
        text = f"cannot run, so the project needs another broker: {skipped.skip_reason}"
    else:
        text = f"skipped, nothing runs for this service: {skipped.skip_reason}"
    return f"{text}. {_broker_advice(skipped.spec)}" if _looks_like_broker(skipped.spec) else text


def require_kafka(skipped: Container, containers: Iterable[Container]) -> None:
    """Refuse to start a skipped service that seems to be its project's only Kafka.

    Beside a broker of klamm's, a warning is enough: an application may just share the broker's file of variables.
    """
    if _is_only_broker(skipped, containers):
        service, advice = skipped.spec.labels[COMPOSE_SERVICE], _broker_advice(skipped.spec)
        raise Refused(f"klamm does not skip {service}, or the project would have no Kafka. {advice}")


def _is_only_broker(skipped: Container, containers: Iterable[Container]) -> bool:
    for each in containers:
        is_served = each.kind in ("kafka", "redpanda") and (each.spec.is_server or _starts_broker(each.spec))
        if is_served and each.spec.labels.get(_PROJECT) == skipped.spec.labels.get(_PROJECT):
            return False
    return _looks_like_broker(skipped.spec)


async def run(skipped: Container) -> int:
    """Be healthy, unless or until Compose needs the service to complete. A later `up` may add a service that does."""
    assert skipped.health is not None
    # Compose shows the warning only when it creates the container, and `warn` would print it only once.
    text = warning(skipped, skipped.host.containers.values())
    write_line(f"{skipped.spec.labels[COMPOSE_SERVICE]}: {text}")
    skipped.log(f"klamm: {text}")
    if not _must_complete(skipped):
        skipped.log("klamm: this service stays up until it is stopped, or until another waits for it to complete")
    skipped.health.add(Probe(now_s(), now_s(), 0, "klamm has skipped this service"))
    skipped.announce(f"health_status: {skipped.health.status}")
    skipped.set_ready()
    while not _must_complete(skipped):
        await asyncio.sleep(_POLL_S)
    return 0


def _must_complete(skipped: Container) -> bool:
    """Return whether Compose waits for a container to exit. It labels each container with its dependencies."""
    own = skipped.spec.labels
    if "com.docker.compose.hook" in own:
        return True
    wanted = f"{own[COMPOSE_SERVICE]}:service_completed_successfully"
    for labels in skipped.host.all_labels():
        dependencies = labels.get("com.docker.compose.depends_on", "").split(",")
        if labels.get(_PROJECT) == own.get(_PROJECT) and any(each.startswith(wanted) for each in dependencies):
            return True
    return False


def _looks_like_broker(spec: ContainerSpec) -> bool:
    has_brokers_variables = "ADV_HOST" in spec.environ or not spec.settings.keys().isdisjoint(_BROKER_SETTINGS)
    if has_brokers_variables or _BROKER_SERVICE.fullmatch(spec.labels[COMPOSE_SERVICE]):
        return True
    # All of Confluent's images have the broker's start script, also those of clients such as Connect.
    is_client = any(name.endswith("_BOOTSTRAP_SERVERS") for name in spec.environ)
    if _starts_broker(spec) and not is_client:
        return True
    has_own_command = bool(spec.command or spec.entry_point)  # such as a setup service with the broker's image
    has_brokers_port = any(port in spec.exposed for port in _BROKER_PORTS)
    return has_brokers_port or (not has_own_command and _BROKER_IMAGE.search(spec.image) is not None)


def _starts_broker(spec: ContainerSpec) -> bool:
    return _BROKER_COMMAND.search(spec.command_line) is not None


def _broker_advice(spec: ContainerSpec) -> str:
    kind = "redpanda" if "redpanda" in f"{spec.image} {spec.command_line}" else "kafka"
    option = join_command(["--image", f"{repository_of(spec.image)}={kind}"])
    return f"It looks like a broker. If its image works like one that klamm knows, pass `{option}` to klamm"
