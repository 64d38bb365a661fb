"""Injects an error code, either by building an error response from the request or by changing the server's response.

Each item of the request (a topic, a partition, a group) gets a matching item in the response. This works for all APIs
because requests and responses have the same nesting and nearly the same field names. Unlike
`server/network/error_responses.py`, which fails a whole request, this module puts a partition's error in the
partition's entry, where clients handle it.
"""

from __future__ import annotations

from typing import Any, Final, Literal

from klamm.kproto import apis, errors
from klamm.kproto.apis import Api
from klamm.kproto.catalog import message_class
from klamm.kproto.schema import Field, Message, Struct

_TOPIC_FIELDS: Final = ("name", "topic", "topic_name")
_PARTITION_FIELDS: Final = ("partition_index", "partition", "index", "partition_id")
_GROUP_FIELDS: Final = ("group_id", "group", "key")
_USER_FIELDS: Final = ("user", "name")
_SYNONYMS: Final = (_TOPIC_FIELDS, _PARTITION_FIELDS, _GROUP_FIELDS, _USER_FIELDS)
"""Groups of field names that mean the same thing in requests and responses."""

ERROR_FIELDS: Final = ("error_code", "partition_error_code")
ITEM_ERRORS: Final = frozenset(
    {
        errors.OFFSET_OUT_OF_RANGE, errors.CORRUPT_MESSAGE, errors.UNKNOWN_TOPIC_OR_PARTITION,
        errors.LEADER_NOT_AVAILABLE, errors.NOT_LEADER_OR_FOLLOWER, errors.REPLICA_NOT_AVAILABLE,
        errors.MESSAGE_TOO_LARGE, errors.INVALID_TOPIC_EXCEPTION, errors.RECORD_LIST_TOO_LARGE,
        errors.NOT_ENOUGH_REPLICAS, errors.NOT_ENOUGH_REPLICAS_AFTER_APPEND, errors.TOPIC_AUTHORIZATION_FAILED,
        errors.TOPIC_ALREADY_EXISTS, errors.KAFKA_STORAGE_ERROR, errors.FENCED_LEADER_EPOCH,
        errors.UNKNOWN_LEADER_EPOCH, errors.OFFSET_NOT_AVAILABLE, errors.UNKNOWN_TOPIC_ID, errors.INCONSISTENT_TOPIC_ID,
        errors.UNSTABLE_OFFSET_COMMIT, errors.GROUP_SUBSCRIBED_TO_TOPIC, errors.INVALID_RECORD_STATE,
        errors.UNSUPPORTED_COMPRESSION_TYPE, errors.OFFSET_MOVED_TO_TIERED_STORAGE, errors.ELECTION_NOT_NEEDED,
        errors.PREFERRED_LEADER_NOT_AVAILABLE, errors.ELIGIBLE_LEADERS_NOT_AVAILABLE,
        errors.INVALID_REPLICA_ASSIGNMENT, errors.NO_REASSIGNMENT_IN_PROGRESS,
    }
)  # fmt: skip
"""The error codes that apply to a topic or partition.

They are set in the topic's or partition's entry, even if an outer level of the response also has an error field.
"""
WITH_GROUP_ERRORS: Final = (apis.OFFSET_FETCH, apis.DESCRIBE_SHARE_GROUP_OFFSETS)
"""The APIs whose responses have an error for each group, and one for each of its partitions."""
_OFFSETS_OF_SEVERAL_GROUPS: Final = 8
_UNSET: Final[dict[str, dict[str, Any]]] = {
    "FindCoordinatorResponse": {"node_id": -1, "port": -1},
    "Coordinator": {"node_id": -1, "port": -1},
    "PartitionProduceResponse": {"base_offset": -1},
    "JoinGroupResponse": {"generation_id": -1},
    "OffsetFetchResponsePartition": {"committed_offset": -1},
    "OffsetFetchResponsePartitions": {"committed_offset": -1},
    "InitProducerIdResponse": {"producer_id": -1, "producer_epoch": -1},
    "PartitionData": {"high_watermark": -1, "records": b""},
    "ListOffsetsPartitionResponse": {"offset": -1, "timestamp": -1},
    "EpochEndOffset": {"end_offset": -1, "leader_epoch": -1},
    "DeleteRecordsPartitionResult": {"low_watermark": -1},
}
"""The field values that Kafka sets along with an error, by struct class name. Only non-default values are listed."""


def injected_response(
    request: Message, api: Api, version: int, code: int, at: Literal["request", "items", "topics"] = "request"
) -> Message | None:
    """Build a response to `request` with the error `code`. Returns None if the request has no item for the error.

    `at` is the level that fails:

    - "request": the whole request.
    - "items": its items. The top level has no error.
    - "topics": only its topics. Neither the top level nor a group that contains the topics has an error.
    """
    if at == "request" and code in ITEM_ERRORS and _asks_for_all_offsets(request, api, version):
        return None  # only the server knows the partitions
    builder = _Builder(version, code, "topics" if code in ITEM_ERRORS else at)
    response = builder.build(message_class(f"{api.name}Response"), request, is_top=True)
    return response if builder.errors_set else None  # type: ignore[return-value]


def _asks_for_all_offsets(request: Any, api: Api, version: int) -> bool:
    if api.key not in WITH_GROUP_ERRORS:
        return False
    is_one_group = api.key == apis.OFFSET_FETCH and version < _OFFSETS_OF_SEVERAL_GROUPS
    return any(group.topics is None for group in ([request] if is_one_group else request.groups))


def has_error_field(cls: type[Struct], version: int) -> bool:
    """Return whether the struct, or a nested one, has an error code field."""
    return any(
        field.exists_in(version)
        and (field.name in ERROR_FIELDS or (field.struct is not None and has_error_field(field.struct, version)))
        for field in cls.__schema__.fields
    )


class _Builder:
    """Builds the structs of an error response, and counts the error fields that it sets."""

    def __init__(self, version: int, code: int, at: str) -> None:
        self.version, self.code, self.at = version, code, at
        self.errors_set = 0

    def build(self, cls: type[Struct], source: object, *, is_top: bool = False) -> Struct:
        """Build one struct of the response. `source` is its counterpart in the request, a struct or a plain value."""
        fields = [field for field in cls.__schema__.fields if self._exists(field)]
        error_field = next((field.name for field in fields if field.name in ERROR_FIELDS), None)
        # A nested struct with its own error field fails as a whole, and so lists no items.
        lists_items = is_top or error_field is None
        unset = _UNSET.get(cls.__name__, {})
        errors_before = self.errors_set
        values: dict[str, object] = {}
        for field in fields:
            if field.name in unset:
                values[field.name] = unset[field.name]
            elif field.struct is None and not field.array:
                if (value := _value_for(field, source, is_top)) is not None:
                    values[field.name] = value
            elif field.struct is not None and field.array:
                holds_failing_topics = self.at == "topics" and field.name == "topics"
                if lists_items or holds_failing_topics:
                    values[field.name] = self._items(field, source)

        is_error_in_items = self.errors_set > errors_before and self.at != "request"
        if error_field is not None and not is_error_in_items:
            self.errors_set += 1
            values[error_field] = self.code
            values.update(self._error_details(cls, fields, source))
        return cls(**values)

    def _error_details(self, cls: type[Struct], fields: list[Field], source: object) -> dict[str, object]:
        """Return the values that accompany the error code: its message, and the error of acknowledgements."""
        details: dict[str, object] = {}
        if any(field.name == "error_message" for field in fields):
            details["error_message"] = errors.info(self.code).message
        has_acknowledgements = bool(getattr(source, "acknowledgement_batches", None))
        if has_acknowledgements and "acknowledge_error_code" in cls.__slots__:
            details["acknowledge_error_code"] = self.code
        return details

    def _exists(self, field: Field) -> bool:
        return field.exists_in(self.version) or field.tagged_in(self.version)

    def _items(self, field: Field, source: object) -> list[Struct]:
        assert field.struct is not None
        if not isinstance(source, Struct):
            return []
        if has_error_field(field.struct, self.version):
            return [self.build(field.struct, item) for item in self._counterparts(field, source)]
        namesake = getattr(source, field.name, None)
        if not isinstance(namesake, list):
            return []
        return [self.build(field.struct, item) for item in namesake]

    def _counterparts(self, field: Field, source: Struct) -> list[object]:
        """Return the request items that correspond to the response's array `field`."""
        names = self._matching_arrays(field, source)
        if not names:
            return []
        if field.struct is not None and field.struct.__name__ == "AlterUserScramCredentialsResult":
            return [item for name in names for item in getattr(source, name)]  # deletions, then upsertions
        items = getattr(source, names[0])
        if names[0] == "dirs":  # AlterReplicaLogDirs responses have no directory level
            return [topic for directory in items for topic in directory.topics]
        return list(items)

    def _matching_arrays(self, field: Field, source: Struct) -> list[str]:
        """Return the names of the request's non-empty arrays that the response's array `field` may answer."""
        arrays = [other for other in source.__schema__.fields if other.array and self._exists(other)]
        filled = [array for array in arrays if getattr(source, array.name)]
        if any(array.name == field.name for array in filled):
            return [field.name]
        return [array.name for array in filled if array.struct is not None or array.type in ("string", "int32")]


def _value_for(field: Field, source: object, is_top: bool) -> object:
    """Return the request's value for a response field, or None if it has none."""
    if not isinstance(source, Struct):
        return source if _holds_plain_item(field, source) else None
    names = [field.name]
    if not is_top:
        names += _synonyms_of(field.name)
    wanted_type = str if field.default is None else type(field.new_default())
    for name in names:
        value = getattr(source, name, None)
        if value is not None and type(value) is wanted_type:
            return value
    return None


def _holds_plain_item(field: Field, item: object) -> bool:
    """Return whether a response field repeats an item that the request has as a plain name or partition index."""
    if field.type == "string":
        return isinstance(item, str) and field.name in (*_TOPIC_FIELDS, *_GROUP_FIELDS, "transactional_id")
    if field.type == "int32":
        return isinstance(item, int) and field.name in _PARTITION_FIELDS
    return False


def _synonyms_of(name: str) -> tuple[str, ...]:
    for synonyms in _SYNONYMS:
        if name in synonyms:
            return synonyms
    return ()


def inject_error(response: Struct, code: int) -> int:
    """Set an error in a server's response and remove its records. Returns the number of error fields set."""
    count = 0
    fields = {field.name for field in response.__schema__.fields}
    for field in response.__schema__.fields:
        value = getattr(response, field.name)
        if field.struct is not None and field.array and value:
            count += sum(inject_error(item, code) for item in value)
        elif field.type == "RecordBytes" and value is not None:
            setattr(response, field.name, b"")
    error_field = next((name for name in ERROR_FIELDS if name in fields), None)
    if error_field is None:
        return count
    belongs_to_items = code in ITEM_ERRORS and (count > 0 or _has_offsets(response))
    if not belongs_to_items:
        setattr(response, error_field, code)
        count += 1
    return count


def _has_offsets(struct: Struct) -> bool:
    """Return whether this struct holds a group's offsets in an OffsetFetch response.

    Such a struct never gets a partition-level error code itself, even if it has no partitions.
    """
    return type(struct).__name__ in ("OffsetFetchResponse", "OffsetFetchResponseGroup")
