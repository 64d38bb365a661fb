"""Removes everything that has the prefix of a run from a server. Its requests pass the guard like all others."""

from __future__ import annotations

import signal
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

from compat.kit.guard.client import Client, Server, error_codes
from compat.kit.guard.rules import GROUP_CONFIG, Guard, Refused
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.system.calls import SYSTEM

TIMEOUT_S: Final = 90.0
_PAUSE_S: Final = 0.3
_FAILURES_MAX: Final = 10
_TOPICS_A_REQUEST: Final = 100
_ANY, _DELETE, _LEAVE_EPOCH = 1, 1, -1
_NOT_YET: Final = (errors.COORDINATOR_LOAD_IN_PROGRESS, errors.COORDINATOR_NOT_AVAILABLE, errors.NOT_COORDINATOR)


def clean_up(server: Server) -> None:
    """End the run on a guarded server; later calls do nothing. Raises RuntimeError with what is left."""
    guard = server.guard
    if guard is None or not guard.has_written:
        return
    with _uninterrupted():
        guard.is_closed, guard.has_written = True, False
        left = _Cleanup(server, guard).run()
    if left:
        shown = ", ".join(left[:5]) + (f" and {len(left) - 5} more" if len(left) > 5 else "")
        raise RuntimeError(f"could not remove all that begins with {guard.prefix} from {server.bootstrap}: {shown}")


@contextmanager
def _uninterrupted() -> Iterator[None]:
    """A second Ctrl-C must not leave the work half done. It has a deadline."""
    is_main = threading.current_thread() is threading.main_thread()
    numbers = (signal.SIGINT, *SYSTEM.STOP_SIGNALS) if is_main else ()
    before = {number: signal.signal(number, signal.SIG_IGN) for number in numbers}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


class _Cleanup:
    """Each step lists what the run has of one kind, asks to remove it, and yields its names."""

    def __init__(self, server: Server, ended: Guard) -> None:
        self._ended = ended
        self._owns = ended.owns
        self._server = Server(server.bootstrap, Guard(ended.prefix), server.access)
        self._client = Client(self._server, "compat-cleanup")
        self._failures = 0

    def run(self) -> list[str]:
        """Repeat the steps until two rounds find nothing: servers create some topics late. Returns what is left."""
        # ACLs and quotas can hinder the rest. A group cannot be deleted during a transaction, nor share state after its
        # topic.
        steps = (self._acls, self._quotas, self._transactions, self._groups, self._group_configs, self._share_states,
                 self._topics)  # fmt: skip
        deadline = time.monotonic() + TIMEOUT_S
        empty_rounds = 0
        with self._client:
            while True:
                left = self._try(self._look) or [name for step in steps for name in self._try(step)]
                empty_rounds = 0 if left else empty_rounds + 1
                if empty_rounds == 2 or time.monotonic() > deadline or self._failures > _FAILURES_MAX:
                    return list(dict.fromkeys(left))
                time.sleep(_PAUSE_S)

    def _try(self, step: Callable[[], Iterator[str]]) -> list[str]:
        names: list[str] = []
        try:
            for name in step():
                names.append(name)  # noqa: PERF402 (the names before a failure count)
        except (OSError, ProtocolError, Refused) as error:
            self._client.close()
            self._failures += 1
            names.append(f"a request failed ({error})")
        except IndexError:
            self._failures += 1
            names.append("a response lacks the entry that was asked for")
        except KafkaError:
            pass  # the server does not have the API, and so none of these things
        return names

    def _look(self) -> Iterator[str]:
        self._server.look()
        yield from ()

    def _acls(self) -> Iterator[str]:
        every = {"resource_type_filter": _ANY, "pattern_type_filter": _ANY, "principal_filter": None,
                 "host_filter": None, "operation": _ANY, "permission_type": _ANY}  # fmt: skip
        resources = self._client.call("DescribeAcls", resource_name_filter=None, **every).resources
        for name in sorted(filter(self._owns, {row.resource_name for row in resources})):
            yield f"ACLs of {name}"
            self._client.call("DeleteAcls", filters=[{**every, "resource_name_filter": name}])

    def _quotas(self) -> Iterator[str]:
        for entry in self._client.call("DescribeClientQuotas", components=[], strict=False).entries or ():
            if entry.entity and entry.values and all(self._owns(part.entity_name) for part in entry.entity):
                yield f"quotas of {entry.entity[0].entity_name}"
                entity = [{"entity_type": part.entity_type, "entity_name": part.entity_name} for part in entry.entity]
                ops = [{"key": value.key, "value": 0.0, "remove": True} for value in entry.values]
                self._client.call("AlterClientQuotas", entries=[{"entity": entity, "ops": ops}])

    def _transactions(self) -> Iterator[str]:
        """A new producer aborts the open transaction of its id. The id itself stays until it expires."""
        states = ["Ongoing", "PrepareCommit", "PrepareAbort"]
        names = self._ended.transactional_ids
        with suppress(KafkaError):  # without this API, each id gets a new producer
            response = self._client.call("ListTransactions", state_filters=states, producer_id_filters=[])
            if not response.error_code:
                names &= {row.transactional_id for row in response.transaction_states}
        for name in sorted(names):
            yield f"transaction {name}"
            response = self._client.call("InitProducerId", transactional_id=name, transaction_timeout_ms=1000)
            if response.error_code not in (*_NOT_YET, errors.CONCURRENT_TRANSACTIONS):
                names.discard(name)

    def _groups(self) -> Iterator[str]:
        response = self._client.call("ListGroups")
        if response.error_code in _NOT_YET:
            yield "groups of a coordinator that is loading"
        groups = [row for row in response.groups if self._owns(row.group_id)]
        yield from (f"group {row.group_id}" for row in groups)
        for row in groups:
            if self._delete_group(row.group_id) == errors.NON_EMPTY_GROUP:
                self._remove_members(row.group_id, row.group_type.capitalize())
                self._delete_group(row.group_id)

    def _delete_group(self, group: str) -> int:
        return int(self._client.call("DeleteGroups", groups_names=[group]).results[0].error_code)

    def _remove_members(self, group: str, kind: str) -> None:
        call = self._client.call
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
        for group, key in sorted(configs):
            yield f"setting {key} of group {group}"
            rows = [{"name": key, "config_operation": _DELETE, "value": None}]
            resource = {"resource_type": GROUP_CONFIG, "resource_name": group, "configs": rows}
            response = self._client.call("IncrementalAlterConfigs", resources=[resource])
            if not error_codes(response) & {errors.NOT_CONTROLLER, errors.REQUEST_TIMED_OUT}:
                configs.discard((group, key))

    def _share_states(self) -> Iterator[str]:
        states = self._ended.share_states
        if states:
            self._client.call("Metadata", topics=None, allow_auto_topic_creation=False)  # the guard learns the ids
        for group, topic_id, partition in sorted(states):
            yield f"share state of {group}"
            topics = [{"topic_id": topic_id, "partitions": [{"partition": partition}]}]
            states.discard((group, topic_id, partition))
            with suppress(Refused):  # the topic is deleted, and the server deletes its state
                response = self._client.call("DeleteShareGroupState", group_id=group, topics=topics)
                if error_codes(response) & set(_NOT_YET):
                    states.add((group, topic_id, partition))

    def _topics(self) -> Iterator[str]:
        rows = self._client.call("Metadata", topics=None, allow_auto_topic_creation=False).topics
        names = [row.name for row in rows if self._owns(row.name)]
        yield from (f"topic {name}" for name in names)
        for at in range(0, len(names), _TOPICS_A_REQUEST):
            part = names[at : at + _TOPICS_A_REQUEST]
            topics = [{"name": name} for name in part]
            response = self._client.call("DeleteTopics", topic_names=part, topics=topics, timeout_ms=15000)
            if error_codes(response) & {errors.TOPIC_DELETION_DISABLED, errors.TOPIC_AUTHORIZATION_FAILED}:
                self._failures += 1
