"""Changes the dynamic configs of topics, brokers, groups and client metrics.

The types and ranges of values are checked by `ConfigRules`, which the server provides. This module decides which
records to write. It also enforces the rules for min.insync.replicas that eligible leader replicas (ELR, KIP-966) depend
on.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.metadata_records import ClearElrRecord, ConfigRecord
from klamm.kproto.schema import Message
from klamm.log.state_machine import Decision
from klamm.metadata.controller.config_changes import (
    CHANGES_MAX,
    SET,
    Alteration,
    ApiError,
    ConfigRules,
    malformed,
    parse_node_id,
    value_after,
)
from klamm.metadata.controller.leadership import MIN_INSYNC_REPLICAS
from klamm.metadata.controller.topic_names import invalid_name_reason
from klamm.metadata.features import CORDONED_LOG_DIRS_SINCE, is_cordoned_log_dirs_supported, level_name
from klamm.metadata.image.image import (
    BROKER_RESOURCE,
    CLIENT_METRICS_RESOURCE,
    GROUP_RESOURCE,
    TOPIC_RESOURCE,
    ConfigResource,
    MetadataImage,
)
from klamm.runtime.steps import Work, in_parts

if TYPE_CHECKING:
    from klamm.kproto.messages.alter_configs import AlterConfigsRequest, AlterConfigsResponse
    from klamm.kproto.messages.incremental_alter_configs import (
        IncrementalAlterConfigsRequest,
        IncrementalAlterConfigsResponse,
    )

_RESOURCES_PER_STEP = 4
_CHANGES_PER_STEP = 16
_NAMES_PER_STEP = 1024
CORDONED_LOG_DIRS = "cordoned.log.dirs"
_VALUE_BYTES_MAX = 32_767
_VALUE_TOO_LONG = (
    f"The configuration value cannot be added because it exceeds the maximum value size of {_VALUE_BYTES_MAX} bytes."
)
_NOT_A_SUBSET = (
    "When updating cordoned.log.dirs via controllers,  the new value must be a subset of the current configuration "
    "value."
)
_DUPLICATE = ApiError(errors.INVALID_REQUEST, "Each resource must appear at most once.")
_RESOURCE_TYPES = (TOPIC_RESOURCE, BROKER_RESOURCE, CLIENT_METRICS_RESOURCE, GROUP_RESOURCE)


class ConfigControl:
    """Handles config changes, for whole requests and for single resources."""

    def __init__(self, state: Callable[[], MetadataImage], rules: ConfigRules) -> None:
        self._state = state
        self._rules = rules

    def incremental_alter(
        self, request: IncrementalAlterConfigsRequest, is_direct: bool = False
    ) -> Work[Decision[IncrementalAlterConfigsResponse, Message]]:
        """Handle IncrementalAlterConfigs (KIP-339). Each resource is changed completely or not at all.

        All records are written in one batch. `is_direct` means that a client sent the request straight to the
        controller, so no broker has validated it.
        """
        from klamm.kproto.messages.incremental_alter_configs import IncrementalAlterConfigsResponse

        row = IncrementalAlterConfigsResponse.AlterConfigsResourceResponse
        rows, records = yield from self._alter_resources(request.resources, row, False, is_direct)
        response = IncrementalAlterConfigsResponse(throttle_time_ms=0, responses=rows)
        return Decision(response, [] if request.validate_only else records)

    def legacy_alter(
        self, request: AlterConfigsRequest, is_direct: bool = False
    ) -> Work[Decision[AlterConfigsResponse, Message]]:
        """Handle the legacy AlterConfigs, which resets all keys that are not in the request to their defaults."""
        from klamm.kproto.messages.alter_configs import AlterConfigsResponse

        row = AlterConfigsResponse.AlterConfigsResourceResponse
        rows, records = yield from self._alter_resources(request.resources, row, True, is_direct)
        response = AlterConfigsResponse(throttle_time_ms=0, responses=rows)
        return Decision(response, [] if request.validate_only else records)

    def _alter_resources(
        self, resources: Sequence[Any], response_row: Any, is_replacement: bool, is_direct: bool
    ) -> Work[tuple[list[Any], list[Message]]]:
        """Apply the changes to each resource.

        Return the response's entries, one per resource, and the records to write.
        """
        rows: list[Any] = []
        records: list[Message] = []
        duplicates = yield from _duplicates((r.resource_type, r.resource_name) for r in resources)
        for number, row in enumerate(resources, 1):
            if not number % _RESOURCES_PER_STEP or len(row.configs) > _CHANGES_PER_STEP:
                yield
            resource = row.resource_type, row.resource_name
            changes = [
                Alteration(c.name, SET if is_replacement else c.config_operation, c.value)
                for c in row.configs[: CHANGES_MAX + 1]
            ]
            failure = (
                _DUPLICATE if resource in duplicates else malformed(changes) or _invalid_resource(resource, is_direct)
            )
            if failure is None and is_direct and row.resource_type == BROKER_RESOURCE:
                failure = self._check_cordoned_dirs(resource, changes)
            if failure is None:
                named = {change.key for change in changes}
                current = self._state().config(*resource) if is_replacement else ()
                failure = self.alter(resource, changes, records, [key for key in current if key not in named])
            rows.append(
                response_row(
                    error_code=failure.code if failure else errors.NONE,
                    error_message=failure.message if failure else None,
                    resource_type=row.resource_type,
                    resource_name=row.resource_name,
                )
            )
        return rows, records

    def _check_cordoned_dirs(self, resource: ConfigResource, changes: Sequence[Alteration]) -> ApiError | None:
        """Reject a change that adds a directory to `cordoned.log.dirs`.

        This check applies to requests that no broker has validated.

        The controller cannot accept such a change, because only the broker itself knows which directories it has.
        """
        current = self._state().config(*resource)
        for change in changes:
            if change.key == CORDONED_LOG_DIRS and is_cordoned_log_dirs_supported(self._state().metadata_version):
                after = value_after(self._rules, BROKER_RESOURCE, current, change) or ""
                if not _entries(after) <= _entries(current.get(change.key, "")):
                    return ApiError(errors.INVALID_CONFIG, _NOT_A_SUBSET)
        return None

    def alter(
        self,
        resource: ConfigResource,
        changes: Sequence[Alteration],
        records: list[Message],
        deleted: Sequence[str] = (),
        is_new: bool = False,
    ) -> ApiError | None:
        """Validate the changes to one resource and add their records to `records`, or return the error.

        `deleted` lists further keys to reset. `is_new` means that the same batch creates the topic.
        """
        resource_type, _ = resource
        current = self._state().config(*resource)
        altered: list[ConfigRecord] = []
        for change in changes:
            try:
                new = value_after(self._rules, resource_type, current, change)
            except KafkaError as error:
                return ApiError(error.code, error.message)
            # A broker reloads what a config refers to, such as a key store, even with the same value (KAFKA-14136).
            if new != current.get(change.key) or resource_type == BROKER_RESOURCE:
                altered.append(_record(resource, change.key, new))
        implied = [_record(resource, key, None) for key in deleted]
        failure = self._error_after(resource, altered, implied, current, is_new)
        if failure is None:
            records += altered
            records += implied
            records += self._clear_elr(resource, [*altered, *implied])
        return failure

    def _error_after(
        self,
        resource: ConfigResource,
        altered: Sequence[ConfigRecord],
        implied: Sequence[ConfigRecord],
        current: Mapping[str, str],
        is_new: bool,
    ) -> ApiError | None:
        resource_type, _ = resource
        after = dict(current)
        for record in (*altered, *implied):
            if resource_type == BROKER_RESOURCE and (forbidden := self._forbidden_by_level(record)) is not None:
                return ApiError(errors.INVALID_CONFIG, forbidden)
            if record.value is None:
                after.pop(record.name, None)
            elif len(record.value.encode()) > _VALUE_BYTES_MAX:
                return ApiError(errors.INVALID_CONFIG, _VALUE_TOO_LONG)
            else:
                after[record.name] = record.value
        if (invalid := _invalid_name(resource)) is not None:
            return invalid
        try:
            self._rules.validate(*resource, after, current)
        except KafkaError as error:
            return ApiError(error.code, error.message)
        return None if is_new else self._missing(*resource)

    def _missing(self, resource_type: int, name: str) -> ApiError | None:
        """Return the error for a topic that does not exist or a node that is not registered, or None."""
        image = self._state()
        if resource_type == TOPIC_RESOURCE and name not in image.topics.by_name:
            return ApiError(errors.UNKNOWN_TOPIC_OR_PARTITION, f"The topic '{name}' does not exist.")
        if resource_type == BROKER_RESOURCE and name:
            node_id = parse_node_id(name)
            if node_id not in image.cluster.brokers and node_id not in image.cluster.controllers:
                return ApiError(errors.BROKER_ID_NOT_REGISTERED, f"No node with id {node_id} found.")
        return None

    def _forbidden_by_level(self, record: ConfigRecord) -> str | None:
        """Return why the cluster's feature levels forbid a broker config change, or None."""
        if record.name == MIN_INSYNC_REPLICAS and self._state().is_elr_enabled:
            # ELR needs one minimum for the whole cluster: it must be set, and no broker may have its own (KIP-966).
            if record.resource_name:
                return "Broker-level min.insync.replicas cannot be altered while ELR is enabled."
            if record.value is None:
                return "Cluster-level min.insync.replicas cannot be removed while ELR is enabled."
        if record.name == CORDONED_LOG_DIRS and not is_cordoned_log_dirs_supported(self._state().metadata_version):
            what = "The cordoned.log.dirs configuration value cannot be set because it requires"
            return f"{what} metadata.version >= {level_name(CORDONED_LOG_DIRS_SINCE)}"
        return None

    def _clear_elr(self, resource: ConfigResource, altered: Sequence[ConfigRecord]) -> list[Message]:
        """Return the records that clear the eligible leader replicas (ELR) if min.insync.replicas has changed.

        They must be cleared because they are only valid for the previous value.
        """
        if not self._state().is_elr_enabled:
            return []
        resource_type, resource_name = resource
        topic = resource_name if resource_type == TOPIC_RESOURCE else ""
        return [ClearElrRecord(topic_name=topic) for record in altered if record.name == MIN_INSYNC_REPLICAS]


def _entries(text: str) -> set[str]:
    return {entry.strip() for entry in text.split(",")} if text.strip() else set()


def _record(resource: ConfigResource, key: str, value: str | None) -> ConfigRecord:
    resource_type, resource_name = resource
    return ConfigRecord(resource_type=resource_type, resource_name=resource_name, name=key, value=value)


def _duplicates(resources: Iterable[ConfigResource]) -> Work[set[ConfigResource]]:
    seen: set[ConfigResource] = set()
    duplicates: set[ConfigResource] = set()
    for part in in_parts(resources, _NAMES_PER_STEP):
        if seen:
            yield
        for resource in part:
            (duplicates if resource in seen else seen).add(resource)
    return duplicates


def _invalid_resource(resource: ConfigResource, is_direct: bool) -> ApiError | None:
    """Return the error for an invalid resource type or node id, or None.

    The message depends on `is_direct`, because Kafka's controllers and brokers word these errors differently.
    """
    resource_type, name = resource
    if resource_type not in _RESOURCE_TYPES:
        return ApiError(errors.INVALID_REQUEST, f"Unknown resource type {resource_type}{'.' if is_direct else ''}")
    if resource_type == BROKER_RESOURCE and name and not is_direct and parse_node_id(name) is None:
        return ApiError(errors.INVALID_REQUEST, f"Node id must be an integer, but it is: {name}")
    return None


def _invalid_name(resource: ConfigResource) -> ApiError | None:
    resource_type, name = resource
    if resource_type == TOPIC_RESOURCE:
        if not name:
            return ApiError(errors.INVALID_REQUEST, "Default topic resources are not allowed.")
        reason = invalid_name_reason(name)
        return None if reason is None else ApiError(errors.INVALID_TOPIC_EXCEPTION, reason)
    if name or resource_type == BROKER_RESOURCE:
        return None
    if resource_type == GROUP_RESOURCE:
        return ApiError(errors.INVALID_REQUEST, "Default group resources are not allowed.")
    return ApiError(errors.INVALID_REQUEST, "Subscription name can't be empty")
