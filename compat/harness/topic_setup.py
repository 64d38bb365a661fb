"""Finds out how to create topics on an existing server so that they behave like topics with Kafka's defaults.

The server's operator may have changed topic defaults, for example to a short retention. The kit overrides such settings
on the topics that it creates. The code calls these overrides "pinned".
"""

from __future__ import annotations

import secrets
import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import Any, Final

from compat.kit.guard.client import FIRST_RESPONSE_TIMEOUT_S, Client, Server
from compat.kit.guard.rules import TOPIC, new_prefix
from klamm.kproto import apis, errors
from klamm.kproto.errors import KafkaError, ProtocolError

KAFKA_TOPIC_DEFAULTS: Final[Mapping[str, str]] = {
    "cleanup.policy": "delete",
    "compression.type": "producer",
    "max.message.bytes": "1048588",
    "message.timestamp.after.max.ms": "3600000",
    "message.timestamp.before.max.ms": "9223372036854775807",
    "message.timestamp.type": "CreateTime",
    "min.insync.replicas": "1",
    "retention.bytes": "-1",
    "retention.ms": "604800000",
    "segment.bytes": "1073741824",
    "segment.ms": "604800000",
}
"""The topic settings that affect responses to Produce, Fetch or ListOffsets, with their values in Kafka."""
_KEEP_FOREVER: Final = {"retention.ms": "-1"}
"""The config that disables retention for the cases. Their records are dated 2020, and would otherwise be deleted."""
FINITE_RETENTION: Final = {"retention.ms": str(50 * 365 * 86_400_000)}
"""The replacement for a server that rejects or mishandles -1. Fifty years ago is still a positive timestamp."""
_DENIED: Final = (errors.POLICY_VIOLATION, errors.TOPIC_AUTHORIZATION_FAILED, errors.CLUSTER_AUTHORIZATION_FAILED)
_FAILURES: Final = (OSError, ProtocolError, KafkaError, IndexError)
_TIMED_OUT: Final = "timed out"
"""The text of a socket's TimeoutError, used to tell timeouts from other failures."""
_ATTEMPTS: Final = 3
_OTHER_VERSION_TIMEOUT_S: Final = 3.0
"""The shorter timeout for trying an API's older versions after its newest version has failed."""
_POLLS: Final = 50
_PAUSE_S: Final = 0.1
CANNOT_DELETE: Final = "the server does not advertise DeleteTopics, so the kit creates topics only with --disposable"


class TopicSetup:
    """The request version, replicas and settings with which to create topics on one server. `probe` finds them."""

    def __init__(self) -> None:
        self.replicas = 1
        self.assignment: list[int] = []
        """The broker ids to assign as the replicas of every partition.

        It is empty if the server has only one broker, or rejects manual assignments.
        """
        self.pinned: dict[str, str] = {}
        self.pinned_for_old_records: dict[str, str] = {}
        """The further overrides that the cases need. Clear them before creating topics for current records."""
        self.auto_created_partitions = 0
        """The partition count of auto-created topics, if the kit has to rely on auto-creation, or else 0."""
        self.lacks_create_topics = False
        self.has_ids = True
        """Whether Metadata returns topic ids. If not, only API versions that identify topics by name can be used."""
        self.failure = ""
        """The error if the server advertises CreateTopics but fails to create a simple topic, or else ""."""
        self.failed_version = 0
        """The CreateTopics version in which the error in `self.failure` occurred."""
        self.is_silent = False
        """Whether CreateTopics times out in every version."""
        self.version = apis.APIS[apis.CREATE_TOPICS].high
        """The highest CreateTopics version to send. If the newest version fails, this is an older one that works."""
        self.obstacle = ""
        """Why the server cannot create any topic, or "" if it can."""

    @property
    def overrides(self) -> dict[str, str]:
        """All settings that the kit adds to a new topic."""
        return self.pinned | self.pinned_for_old_records

    def fields(self, partitions: int, configs: Mapping[str, str]) -> dict[str, Any]:
        """Return the fields of one topic in a CreateTopics request.

        If possible, all partitions get the same leader, so that one Produce or Fetch can cover several of them.
        """
        rows = [{"name": name, "value": value} for name, value in {**self.overrides, **configs}.items()]
        if not self.assignment:
            counts = {"num_partitions": partitions, "replication_factor": self.replicas}
            return {**counts, "assignments": [], "configs": rows}
        assignments = [{"partition_index": index, "broker_ids": self.assignment} for index in range(partitions)]
        return {"num_partitions": -1, "replication_factor": -1, "assignments": assignments, "configs": rows}


def probe(server: Server, timeout_s: float, *, prefers_one_replica: bool) -> TopicSetup:
    """Create a few trial topics, and return the request version, replicas and settings that the server accepts.

    The first topic also confirms that the brokers' advertised addresses lead to this cluster.

    With `prefers_one_replica`, topics get one replica if that is allowed, so that no read depends on replication lag.
    Otherwise they get the server's default. Raises RuntimeError if the server forbids creating topics. It also does so
    if the server refuses to delete them, unless the server is marked as disposable.
    """
    with Client(server, timeout_s=timeout_s) as client:
        return _Probe(server, client, timeout_s).run(prefers_one_replica)


def creation_failure(server: Server, setup: TopicSetup, version: int, timeout_s: float) -> str:
    """Try to create a one-partition topic with this CreateTopics version. Return the error, or "" on success."""
    row = {"name": trial_topic_name(server), **setup.fields(1, {})}
    return _failure_of(server, timeout_s, "CreateTopics", version, topics=[row], timeout_ms=30000)


def _needs_override(key: str, default: str | None) -> bool:
    """Return whether the kit must replace a server's topic default with Kafka's. It never shortens the retention."""
    if key == "retention.ms":
        return default is not None and default.isdecimal() and int(default) < int(KAFKA_TOPIC_DEFAULTS[key])
    return default != KAFKA_TOPIC_DEFAULTS[key]


def settings_text(settings: Mapping[str, str]) -> str:
    return ", ".join(f"{name}={value}" for name, value in settings.items())


def trial_topic_name(server: Server) -> str:
    return f"{server.guard.prefix if server.guard else new_prefix()}probe-{secrets.token_hex(4)}"


def _failure_of(server: Server, timeout_s: float, api: str, version: int, /, **values: Any) -> str:
    """Send CreateTopics or DeleteTopics on a new connection. Return the error as text, or "" on success."""
    try:
        with Client(server, timeout_s=timeout_s) as client:
            response = client.call(api, version, **values)
        code = (response.topics if api == "CreateTopics" else response.responses)[0].error_code
    except _FAILURES as error:
        return "a response without the topic" if isinstance(error, IndexError) else str(error)
    return errors.name_of(code) if code else ""


class _Probe:
    def __init__(self, server: Server, client: Client, timeout_s: float) -> None:
        self._server, self._client, self._setup = server, client, TopicSetup()
        self._timeout_s = timeout_s
        self._unverified_controller: set[int] = set()
        self._is_before_verification = True

    def run(self, prefers_one_replica: bool) -> TopicSetup:
        setup, guard = self._setup, self._server.guard
        setup.lacks_create_topics = apis.CREATE_TOPICS not in self._client.versions()
        if guard and apis.DELETE_TOPICS not in self._client.versions():
            setup.obstacle, guard.allows_topics = CANNOT_DELETE, False
            return setup
        name = self._find_replicas(prefers_one_replica) or self._find_older_version() or self._auto_create()
        self._server.unverified |= self._unverified_controller
        self._is_before_verification = False
        if not name:
            setup.obstacle = "the server creates topics neither with CreateTopics nor automatically"
            if guard:
                guard.allows_topics = False  # it is not known whether the server would delete them
            return setup
        self._server.verify(name, self._timeout_s)
        self._client.close()  # its connections may predate the verification
        defaults, setup.has_ids = self._settings_of(name), self._has_id(name)
        if guard:
            self._delete(name)
        if not setup.auto_created_partitions:
            self._find_assignment()
            self._find_overrides(defaults)
        return setup

    def _find_overrides(self, defaults: Mapping[str, str]) -> None:
        for key, value in KAFKA_TOPIC_DEFAULTS.items():
            if _needs_override(key, defaults.get(key, value)) and self._accepts({key: value}):
                self._setup.pinned[key] = value
        for retention in (_KEEP_FOREVER, FINITE_RETENTION):
            if self._accepts(retention):
                self._setup.pinned_for_old_records = dict(retention)
                return

    def _accepts(self, configs: Mapping[str, str]) -> bool:
        return self._create(configs)[1] == errors.NONE

    def _versions(self, key: int) -> range:
        """Return the versions of an API that both the server and the kit know, newest first."""
        low, high = self._client.versions().get(key, (0, -1))
        return range(min(high, apis.APIS[key].high), max(low, apis.APIS[key].low) - 1, -1)

    def _find_older_version(self) -> str:
        """Try the older CreateTopics versions after the newest has failed, and keep the highest one that works.

        Return the name of a topic that was created with that version, or "" if none works.
        """
        setup, versions = self._setup, self._versions(apis.CREATE_TOPICS)
        setup.failed_version, setup.replicas = max(versions, default=0), 1
        timeout_s = min(self._timeout_s, _OTHER_VERSION_TIMEOUT_S)
        with ThreadPoolExecutor(len(versions) + 1) as pool:  # all of them may time out
            failures = list(pool.map(lambda one: creation_failure(self._server, setup, one, timeout_s), versions[1:]))
        if "" not in failures:
            setup.is_silent = {setup.failure, *failures} == {_TIMED_OUT}
            return ""
        setup.version = versions[1 + failures.index("")]
        name, code, _ = self._create({})
        return name if code == errors.NONE else ""

    def _create(self, configs: Mapping[str, str]) -> tuple[str, int | None, str | None]:
        """Create a topic. Return its name, the error code or None if there was no valid response, and the message."""
        row: dict[str, Any] = {"name": trial_topic_name(self._server), **self._setup.fields(1, configs)}
        for attempts_left in reversed(range(_ATTEMPTS)):
            try:
                response = self._client.call("CreateTopics", self._setup.version, topics=[row], timeout_ms=30000)
                created = response.topics[0]
            except _FAILURES as error:
                self._client.close()
                if not attempts_left or isinstance(error, TimeoutError):
                    return (
                        row["name"],
                        None,
                        "a response without the topic" if isinstance(error, IndexError) else str(error),
                    )
                continue
            if created.error_code == errors.TOPIC_ALREADY_EXISTS and attempts_left < _ATTEMPTS - 1:
                return row["name"], errors.NONE, None  # an earlier attempt has created it
            if created.error_code == errors.NOT_CONTROLLER and self._server.unverified:
                self._client.close()  # a load balancer may choose another broker next time
                if attempts_left == 1 and len(self._server.brokers) > 1 and self._is_before_verification:
                    self._use_unverified_controller()
            if not (created.error_code and errors.info(created.error_code).retriable):
                break
            time.sleep(_PAUSE_S)
        if self._setup.replicas == -1 and created.replication_factor > 0:
            self._setup.replicas = created.replication_factor
        return row["name"], created.error_code, created.error_message

    def _use_unverified_controller(self) -> None:
        """Allow requests to the controller's advertised address, although it is not yet known to lead to this cluster.

        This lets the trial topic be created there. `run` verifies the address afterwards.
        """
        server = self._server
        self._unverified_controller |= {server.controller} & (server.unverified - server.unreachable.keys())
        server.unverified -= self._unverified_controller

    def _find_replicas(self, prefers_one: bool) -> str:
        """Try to create a topic with different replication factors, and keep the first that the server accepts.

        Return the topic's name, or "" if every attempt failed. Raises RuntimeError if the server denied permission.
        """
        refusal, most = "", min(3, max(len(self._server.brokers), 1))
        for replicas in dict.fromkeys((1, -1, most) if prefers_one else (-1, most, 1)):
            self._setup.replicas = replicas
            name, code, message = self._create({})
            if code == errors.NONE:
                self._setup.failure = ""
                return name
            if not self._setup.lacks_create_topics:
                self._setup.failure = self._setup.failure or (errors.name_of(code) if code else str(message))
            if code is None:
                break
            if code in _DENIED:
                refusal = refusal or f"the topic {name}: {errors.name_of(code)} ({message})"
        if refusal:
            raise RuntimeError(f"{self._server.bootstrap} refuses to create {refusal}")
        return ""

    def _find_assignment(self) -> None:
        setup, server = self._setup, self._server
        if len(server.brokers) > 1:
            count = setup.replicas if setup.replicas > 0 else 3
            setup.assignment = [server.home, *sorted(server.brokers.keys() - {server.home})][:count]
            if self._create({})[1] != errors.NONE:
                setup.assignment = []

    def _auto_create(self) -> str:
        name = trial_topic_name(self._server)
        with suppress(*_FAILURES):
            for _ in range(_POLLS):
                topics = self._client.call("Metadata", topics=[{"name": name}], allow_auto_topic_creation=True).topics
                if not topics[0].error_code and topics[0].partitions:
                    self._setup.auto_created_partitions = len(topics[0].partitions)
                    return name
                time.sleep(_PAUSE_S)
        self._client.close()
        return ""

    def _settings_of(self, name: str) -> dict[str, str]:
        resource = {"resource_type": TOPIC, "resource_name": name, "configuration_keys": None}
        # The settings are optional, so a silent DescribeConfigs is not worth the whole timeout.
        with (
            suppress(*_FAILURES),
            Client(self._server, timeout_s=min(self._timeout_s, FIRST_RESPONSE_TIMEOUT_S)) as client,
        ):
            for _ in range(_POLLS):
                result = client.call("DescribeConfigs", resources=[resource]).results[0]
                if result.error_code != errors.UNKNOWN_TOPIC_OR_PARTITION:
                    return {row.name: row.value for row in result.configs}
                time.sleep(_PAUSE_S)
        return {}

    def _has_id(self, name: str) -> bool:
        with suppress(*_FAILURES):
            row = self._client.call("Metadata", topics=[{"name": name}], allow_auto_topic_creation=False).topics[0]
            return bool(row.error_code or any(row.topic_id))
        self._client.close()
        return True

    def _delete(self, name: str) -> None:
        """Delete a topic in the newest version, or else in the oldest one. Raises RuntimeError if both fail."""
        versions, values = self._versions(apis.DELETE_TOPICS), {"topic_names": [name], "topics": [{"name": name}]}
        delete = partial(_failure_of, self._server, timeout_ms=30000, **values)
        cause = delete(self._timeout_s, "DeleteTopics", max(versions, default=0))
        timeout_s = min(self._timeout_s, _OTHER_VERSION_TIMEOUT_S)
        # The topic is unknown if the first request has deleted it, and only its response was broken.
        if cause and delete(timeout_s, "DeleteTopics", min(versions, default=0)) not in (
            "",
            "UNKNOWN_TOPIC_OR_PARTITION",
        ):
            problem = f"refuses to delete the topic {name}: {cause}"
            if cause == _TIMED_OUT:
                problem = f"does not respond to DeleteTopics within {self._timeout_s:g} s"
            way_out = "the run could not remove its topics, so it needs --disposable"
            raise RuntimeError(f"{self._server.bootstrap} {problem}; {way_out}")
