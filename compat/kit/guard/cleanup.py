"""Deletes the topics, groups and other resources that a test run has created on an existing server.

They are recognized by the run's name prefix. The guard (`rules.py`) also checks the cleanup's own requests.
"""

from __future__ import annotations

import copy
import signal
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final

from compat.kit.guard.client import Client, Server, UnsuitableServer, error_codes
from compat.kit.guard.rules import GROUP_CONFIG, Guard, Refused
from klamm.kproto import errors
from klamm.kproto.apis import APIS, CONSUMER_GROUP_DESCRIBE, SHARE_GROUP_DESCRIBE, STREAMS_GROUP_DESCRIBE
from klamm.kproto.catalog import message_class
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.system.calls import SYSTEM

TIMEOUT_S: Final = 90.0
_PAUSE_S: Final = 0.3
_FAILURES_MAX: Final = 10
_FAILING_S_MAX: Final = 8.0
"""The cleanup gives up on an API that has kept failing for this long, and at least twice in a row."""
_COORDINATOR_S_MAX: Final = 20.0
"""How long the cleanup waits for an unavailable coordinator, for example after a restart, before it gives up."""
_COORDINATOR_AGAIN_S_MAX: Final = 1.0
"""The shorter wait for a coordinator that was already unavailable during an earlier cleanup.

One run cleans up several times: after the cases, the workload and the client libraries.
"""
_TIMEOUT_S: Final = 5.0
"""The timeout for all requests except Metadata and DeleteTopics, which can take longer."""
_TOPICS_A_REQUEST: Final = 100
_ANY, _DELETE, _LEAVE_EPOCH = 1, 1, -1
_NOT_YET: Final = (errors.COORDINATOR_LOAD_IN_PROGRESS, errors.COORDINATOR_NOT_AVAILABLE, errors.NOT_COORDINATOR)
_EXPECTED: Final = {
    errors.NONE, errors.NON_EMPTY_GROUP, errors.GROUP_ID_NOT_FOUND, errors.UNKNOWN_MEMBER_ID,
    errors.UNKNOWN_TOPIC_OR_PARTITION, errors.CONCURRENT_TRANSACTIONS, errors.SECURITY_DISABLED,
}  # fmt: skip
"""Error codes that are normal during cleanup, and so do not count towards giving up on an API."""
_TOPIC_IS_GONE: Final = (errors.NONE, errors.UNKNOWN_TOPIC_OR_PARTITION, errors.INVALID_TOPIC_EXCEPTION)
_LISTINGS: Final = ("DescribeAcls", "DescribeClientQuotas", "ListGroups", "ListTransactions")
"""The APIs that list resources. For these, CLUSTER_AUTHORIZATION_FAILED does not count as a cleanup failure."""
_waited_in_vain: set[tuple[str, str]] = set()
"""The (bootstrap address, API) pairs for which an earlier cleanup timed out waiting for a coordinator."""


class _Missing(Exception):
    """The server does not advertise an API."""


class _Broken(Exception):
    """The cleanup has given up on an API, because its requests keep failing."""


_LISTING_FAILURES: Final = (OSError, ProtocolError, KafkaError, _Missing, _Broken)
"""If a listing raises one of these, the cleanup uses the names that the guard has seen in the run's requests."""


def clean_up(server: Server) -> str:
    """Delete the resources that the run has created on an existing server. Later calls do nothing.

    Return a message that lists what could not be deleted because the server lacks an API, or "". Raises RuntimeError if
    anything else is left.
    """
    guard = server.guard
    if guard is None or not guard.has_written:
        return ""
    with _uninterrupted():
        guard.is_closed, guard.has_written = True, False
        cleanup = _Cleanup(server, guard)
        left = cleanup.run()
    if left:
        message = f"could not remove all that begins with {guard.prefix} from {server.bootstrap}: {_listed(left)}"
        raise RuntimeError(message)
    if not cleanup.kept:
        return ""
    apis = " or ".join(sorted(set(cleanup.kept.values())))
    return f"{server.bootstrap} does not advertise {apis}, so the kit has left {_listed(list(cleanup.kept))}"


def _listed(names: list[str]) -> str:
    return ", ".join(names[:5]) + (f" and {len(names) - 5} more" if len(names) > 5 else "")


@contextmanager
def _uninterrupted() -> Iterator[None]:
    """Ignore signals, so that a second Ctrl-C cannot leave the cleanup half done. The cleanup has a deadline."""
    is_main = threading.current_thread() is threading.main_thread()
    numbers = (signal.SIGINT, *SYSTEM.STOP_SIGNALS) if is_main else ()
    before = {number: signal.signal(number, signal.SIG_IGN) for number in numbers}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


class _Cleanup:
    """Deletes a run's ACLs, quotas, groups, topics and other resources from a server.

    Each resource type has a generator method, called a step. It yields the names that it finds, and then sends the
    requests to delete them.
    """

    def __init__(self, server: Server, ended: Guard) -> None:
        self._ended = ended
        self._owns = ended.owns
        self._server = copy.copy(server)
        self._server.guard = Guard(ended.prefix)
        self._client = Client(self._server, "compat-cleanup", _TIMEOUT_S)
        self._topic_client = Client(self._server, "compat-cleanup")
        self._failures = 0
        self._failures_in_a_row: Counter[str] = Counter()
        self._failing_since: dict[str, float] = {}
        self._unavailable_since: dict[str, float] = {}
        self._working_versions: dict[str, int] = {}
        self._abandoned: dict[str, str] = {}
        """The resources that the cleanup gave up on because an API keeps failing, each with the error."""
        self.kept: dict[str, str] = {}
        """The resources that cannot be removed, each with the API that the server lacks."""

    def run(self) -> list[str]:
        """Repeat the deletion steps until two passes in a row find nothing, and return the resources that are left.

        A single empty pass is not enough, because servers create some topics asynchronously.
        """
        # ACLs and quotas can hinder the rest. A group cannot be deleted during a transaction, nor share state after its
        # topic.
        steps = (self._acls, self._quotas, self._transactions, self._groups, self._group_configs, self._share_states,
                 self._topics)  # fmt: skip
        deadline = time.monotonic() + TIMEOUT_S
        empty_rounds = 0
        with self._client, self._topic_client:
            while True:
                left = self._try(self._look) or [name for step in steps for name in self._try(step)]
                empty_rounds = 0 if left else empty_rounds + 1
                if empty_rounds == 2 or time.monotonic() > deadline or self._failures > _FAILURES_MAX:
                    abandoned = (f"{name} ({reason})" for name, reason in self._abandoned.items())
                    return list(dict.fromkeys([*abandoned, *left]))
                time.sleep(_PAUSE_S)

    def _try(self, step: Callable[[], Iterator[str]]) -> list[str]:
        """Call `step` to delete one type of resource. Return the resources that it found, and any request errors.

        A non-empty result means that the cleanup must try again. Resources that it has given up on are left out.
        """
        names: list[str] = []
        try:
            for name in step():
                names.append(name)  # noqa: PERF402 (the names before a failure count)
        except (OSError, ProtocolError, KafkaError, Refused, UnsuitableServer) as error:
            self._failures += 1
            names.append(f"a request failed ({error})")
        except IndexError:
            self._failures += 1
            names.append("a response lacks the entry that was asked for")
        except _Missing as error:
            self.kept |= dict.fromkeys(names, str(error))
        except _Broken as error:
            self._abandoned |= dict.fromkeys(names or ["whatever it could not list"], str(error))
        return [name for name in names if name not in self.kept and name not in self._abandoned]

    def _call(self, api: str, /, **values: Any) -> Any:
        """Send a request, and return its response. Raises _Missing or _Broken.

        The first call uses the API's newest version. After a failure, the next call tries the next lower one.
        """
        client = self._topic_client if api in ("Metadata", "DeleteTopics") else self._client
        known = APIS[message_class(f"{api}Request").__schema__.key]
        low, high = self._client.versions().get(known.key, (0, -1))
        versions = range(min(high, known.high), max(low, known.low) - 1, -1)
        if not versions:
            raise _Missing(api)
        failures, now = self._failures_in_a_row[api], time.monotonic()
        if failures >= 2 and now - self._failing_since[api] > _FAILING_S_MAX:
            raise _Broken(f"{api} keeps failing")
        self._check_coordinator(api)
        version = self._working_versions.pop(api, versions[failures % len(versions)])
        self._failing_since[api] = self._failing_since[api] if failures else now
        self._failures_in_a_row[api] += 1
        try:
            response = client.call(api, version, **values)
        except (OSError, ProtocolError):
            client.close()
            raise
        codes = (
            error_codes(response) - _EXPECTED - ({errors.CLUSTER_AUTHORIZATION_FAILED} if api in _LISTINGS else set())
        )
        if api == "Metadata" or codes <= set(_NOT_YET):  # other people's topics may have any error
            self._failures_in_a_row[api], self._working_versions[api] = 0, version
        if api != "Metadata" and codes & set(_NOT_YET):
            self._unavailable_since.setdefault(api, now)
        else:
            self._unavailable_since.pop(api, None)
        return response

    def _check_coordinator(self, api: str) -> None:
        """Raise _Broken if an API's coordinator has been unavailable for too long."""
        key = self._server.bootstrap, api
        limit_s = _COORDINATOR_AGAIN_S_MAX if key in _waited_in_vain else _COORDINATOR_S_MAX
        if api in self._unavailable_since and time.monotonic() - self._unavailable_since[api] > limit_s:
            _waited_in_vain.add(key)
            raise _Broken(f"the coordinator for {api} stays unavailable")

    def _look(self) -> Iterator[str]:
        # The bootstrap address serves as well as a single broker's advertised one, so that is not worth a long wait.
        timeout_s = _TIMEOUT_S if len(self._server.brokers) > 1 else _PAUSE_S
        try:
            self._server.look(timeout_s)
        except _LISTING_FAILURES:
            # If only Metadata fails, the known addresses will do. ApiVersions raises if the whole server is down.
            self._client.close()
            self._client.versions()
        yield from ()

    def _acls(self) -> Iterator[str]:
        every = {"resource_type_filter": _ANY, "pattern_type_filter": _ANY, "principal_filter": None,
                 "host_filter": None, "operation": _ANY, "permission_type": _ANY}  # fmt: skip
        resources = self._call("DescribeAcls", resource_name_filter=None, **every).resources
        for name in sorted(filter(self._owns, {row.resource_name for row in resources})):
            yield f"ACLs of {name}"
            self._call("DeleteAcls", filters=[{**every, "resource_name_filter": name}])

    def _quotas(self) -> Iterator[str]:
        for entry in self._call("DescribeClientQuotas", components=[], strict=False).entries or ():
            if entry.entity and entry.values and all(self._owns(part.entity_name) for part in entry.entity):
                yield f"quotas of {entry.entity[0].entity_name}"
                entity = [{"entity_type": part.entity_type, "entity_name": part.entity_name} for part in entry.entity]
                ops = [{"key": value.key, "value": 0.0, "remove": True} for value in entry.values]
                self._call("AlterClientQuotas", entries=[{"entity": entity, "ops": ops}])

    def _transactions(self) -> Iterator[str]:
        """Abort the run's open transactions by sending InitProducerId for each.

        The transactional ids themselves cannot be deleted, and stay until they expire.
        """
        states = ["Ongoing", "PrepareCommit", "PrepareAbort"]
        names = self._ended.transactional_ids
        with suppress(*_LISTING_FAILURES):  # without the list, each id gets a new producer
            response = self._call("ListTransactions", state_filters=states, producer_id_filters=[])
            if not response.error_code:
                names &= {row.transactional_id for row in response.transaction_states}
        yield from (f"transaction {name}" for name in sorted(names))
        for name in sorted(names):
            response = self._call("InitProducerId", transactional_id=name, transaction_timeout_ms=1000)
            if response.error_code not in (*_NOT_YET, errors.CONCURRENT_TRANSACTIONS):
                names.discard(name)

    def _groups(self) -> Iterator[str]:
        try:
            response = self._call("ListGroups")
        except _LISTING_FAILURES:
            groups = dict.fromkeys(sorted(self._ended.groups), "")
        else:
            if response.error_code and response.error_code != errors.CLUSTER_AUTHORIZATION_FAILED:
                yield f"groups that ListGroups does not list ({errors.name_of(response.error_code)})"
            groups = {row.group_id: row.group_type for row in response.groups if self._owns(row.group_id)}
        yield from (f"group {group}" for group in groups)
        for group, kind in groups.items():
            if self._delete_group(group) == errors.NON_EMPTY_GROUP:
                try:
                    for each in [kind.capitalize()] if kind else self._advertised_kinds():
                        self._remove_members(group, each)
                except _Missing as error:
                    self.kept[f"group {group}"] = str(error)
                except _Broken:
                    pass  # the members' sessions will expire
                self._delete_group(group)

    def _advertised_kinds(self) -> list[str]:
        """Return the group types that the server supports, judging by the APIs that it advertises.

        This is the fallback if ListGroups does not report a group's type.
        """
        newer = {"Consumer": CONSUMER_GROUP_DESCRIBE, "Share": SHARE_GROUP_DESCRIBE, "Streams": STREAMS_GROUP_DESCRIBE}
        return [*(kind for kind, key in newer.items() if key in self._client.versions()), "Classic"]

    def _delete_group(self, group: str) -> int:
        code = int(self._call("DeleteGroups", groups_names=[group]).results[0].error_code)
        if code in (errors.NONE, errors.GROUP_ID_NOT_FOUND):
            self._ended.groups.discard(group)
            self.kept.pop(f"group {group}", None)
        return code

    def _remove_members(self, group: str, kind: str) -> None:
        call = self._call
        if kind in ("Share", "Streams"):
            for member in call(f"{kind}GroupDescribe", group_ids=[group]).groups[0].members:
                static = {"instance_id": member.instance_id} if kind == "Streams" else {}
                call(f"{kind}GroupHeartbeat", group_id=group, member_id=member.member_id, member_epoch=_LEAVE_EPOCH,
                     **static)  # fmt: skip
            return
        if kind == "Consumer":
            rows = call("ConsumerGroupDescribe", group_ids=[group]).groups[0].members
            members = [{"member_id": row.member_id, "group_instance_id": row.instance_id} for row in rows]
        else:
            rows = call("DescribeGroups", groups=[group]).groups[0].members
            members = [{"member_id": row.member_id, "group_instance_id": row.group_instance_id} for row in rows]
        for one in members:
            call("LeaveGroup", group_id=group, member_id=one["member_id"], members=[one])
            if kind == "Consumer":
                call("ConsumerGroupHeartbeat", group_id=group, member_id=one["member_id"],
                     instance_id=one["group_instance_id"], member_epoch=_LEAVE_EPOCH)  # fmt: skip

    def _group_configs(self) -> Iterator[str]:
        configs = self._ended.group_configs
        yield from (f"setting {key} of group {group}" for group, key in sorted(configs))
        for group, key in sorted(configs):
            rows = [{"name": key, "config_operation": _DELETE, "value": None}]
            resource = {"resource_type": GROUP_CONFIG, "resource_name": group, "configs": rows}
            response = self._call("IncrementalAlterConfigs", resources=[resource])
            if not error_codes(response) & {errors.NOT_CONTROLLER, errors.REQUEST_TIMED_OUT}:
                configs.discard((group, key))

    def _share_states(self) -> Iterator[str]:
        states = self._ended.share_states
        if states:
            self._topic_names()  # the guard learns the ids
        for group, topic_id, partition in sorted(states):
            yield f"share state of {group}"
            topics = [{"topic_id": topic_id, "partitions": [{"partition": partition}]}]
            states.discard((group, topic_id, partition))
            with suppress(Refused):  # the topic is deleted, and the server deletes its state
                response = self._call("DeleteShareGroupState", group_id=group, topics=topics)
                if error_codes(response) & set(_NOT_YET):
                    states.add((group, topic_id, partition))

    def _topic_names(self) -> list[str]:
        """Return the run's topics that the server lists, or else all that may still exist."""
        try:
            rows = self._call("Metadata", topics=None, allow_auto_topic_creation=False).topics
        except _LISTING_FAILURES:
            return sorted(self._ended.topics)
        return [row.name for row in rows if self._owns(row.name)]

    def _topics(self) -> Iterator[str]:
        names = self._topic_names()
        yield from (f"topic {name}" for name in names)
        for at in range(0, len(names), _TOPICS_A_REQUEST):
            part = names[at : at + _TOPICS_A_REQUEST]
            topics = [{"name": name} for name in part]
            response = self._call("DeleteTopics", topic_names=part, topics=topics, timeout_ms=15000)
            self._ended.topics -= {row.name for row in response.responses if row.error_code in _TOPIC_IS_GONE}
            if error_codes(response) & {errors.TOPIC_DELETION_DISABLED, errors.TOPIC_AUTHORIZATION_FAILED}:
                self._failures += 1
