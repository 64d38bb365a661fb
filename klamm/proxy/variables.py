"""Maps the values that a server generates anew in each run: ids, epochs and offsets.

A replay maps each recorded value to the current one. Requests are sent with the current values, and responses are
mapped back to the recorded values before they are compared.
"""

from __future__ import annotations

from typing import Any, Final

from klamm.kproto import records
from klamm.kproto.errors import ProtocolError
from klamm.kproto.message_summary import TopicNames, topic_of
from klamm.kproto.schema import ZERO_UUID, Field, Message, Struct
from klamm.proxy.normalize import UNORDERED
from klamm.tuples import NamedTuple

_BY_GROUP, _BY_PARTITION, _EVERYWHERE = "group", "partition", ""

_KINDS: Final[dict[str, tuple[str, str]]] = {
    "member_id": ("member", _EVERYWHERE),
    "leader": ("member", _EVERYWHERE),
    "generation_id": ("generation", _BY_GROUP),
    "generation_id_or_member_epoch": ("generation", _BY_GROUP),
    "member_epoch": ("generation", _BY_GROUP),
    "producer_id": ("producer", _EVERYWHERE),
    "producer_epoch": ("producer epoch", _EVERYWHERE),
    "v3_and_below_producer_id": ("producer", _EVERYWHERE),
    "v3_and_below_producer_epoch": ("producer epoch", _EVERYWHERE),
    "ongoing_txn_producer_id": ("producer", _EVERYWHERE),
    "ongoing_txn_producer_epoch": ("producer epoch", _EVERYWHERE),
    "producer_id_filters": ("producer", _EVERYWHERE),
    "topic_id": ("topic", _EVERYWHERE),
    "session_id": ("session", _EVERYWHERE),
    "cluster_id": ("cluster", _EVERYWHERE),
    "replica_directory_id": ("directory", _EVERYWHERE),
    "client_instance_id": ("client instance", _EVERYWHERE),
    "subscription_id": ("subscription", _EVERYWHERE),
    "leader_epoch": ("leader epoch", _BY_PARTITION),
    "current_leader_epoch": ("leader epoch", _BY_PARTITION),
    "last_fetched_epoch": ("leader epoch", _BY_PARTITION),
    "committed_leader_epoch": ("leader epoch", _BY_PARTITION),
    "node_id": ("node", _EVERYWHERE),
    "broker_id": ("node", _EVERYWHERE),
    "leader_id": ("node", _EVERYWHERE),
    "controller_id": ("node", _EVERYWHERE),
    "replica_nodes": ("node", _EVERYWHERE),
    "isr_nodes": ("node", _EVERYWHERE),
    "offline_replicas": ("node", _EVERYWHERE),
    "eligible_leader_replicas": ("node", _EVERYWHERE),
}
"""Maps a field name to the kind of value that the field holds, such as a member id, and the scope in which it is
unique.

Equal values of the same kind and scope refer to the same thing.
"""

_OFFSETS: Final = {
    "base_offset", "log_start_offset", "offset", "committed_offset", "high_watermark", "last_stable_offset",
    "fetch_offset", "low_watermark", "end_offset", "first_offset", "last_offset",
}  # fmt: skip
_FIRST_OFFSETS: Final = {"base_offset", "offset", "log_start_offset"}
"""The offset fields from which a replay learns by how much a partition's offsets differ from the recording.

The first value seen determines the difference.
"""

_IDENTITY: Final = (
    "name", "topic", "topic_name", "topic_id", "partition_index", "partition", "index", "node_id", "broker_id",
    "group_id", "key", "member_id", "resource_name", "api_key",
)  # fmt: skip
_PARTITION: Final = ("partition_index", "partition", "index")


class ValueScope(NamedTuple):
    """The group, topic and partition that a struct belongs to, as far as known."""

    group: str = ""
    topic: str | None = None
    partition: int = -1


class Variables:
    """The mappings between recorded and current values in one replay."""

    def __init__(self) -> None:
        self.names = TopicNames()
        """The topic names of the recorded run."""
        self._current: dict[tuple[str, Any, Any], Any] = {}
        self._recorded: dict[tuple[str, Any, Any], Any] = {}
        self._shifts: dict[tuple[str, int], int] = {}

    def mapped(self, kind: str) -> dict[Any, Any]:
        """Return the mapping from recorded to current values of one kind."""
        return {value: now for (its, _, value), now in self._current.items() if its == kind}

    # -- requests: recorded -> current --

    def to_current(self, request: Message) -> None:
        """Replace the recorded values in a request with the current ones, in place."""
        self._replace(request, "", ValueScope(_group(request)))

    def _replace(self, struct: Struct, parent: str, place: ValueScope) -> None:
        place = self._place(struct, parent, place)
        for field in struct.__schema__.fields:
            value = getattr(struct, field.name)
            if value is None:
                continue
            if field.struct is not None:
                for item in value if field.array else [value]:
                    self._replace(item, field.name, place)
            elif field.type == "RecordBytes":
                setattr(struct, field.name, self._with_current_producers(value))
            elif (rule := _KINDS.get(field.name)) is not None and not field.array:
                kind, reach = rule
                key = (kind, _scope(reach, place), _plain(value))
                setattr(struct, field.name, self._current.get(key, value))
            elif field.name in _OFFSETS and value >= 0:
                setattr(struct, field.name, value + self._shift(place))

    def _with_current_producers(self, data: Any) -> Any:
        return _with_producers(data, self.mapped("producer"), 0)

    # -- responses: current -> recorded --

    def to_recorded(self, recorded: Message, response: Message, request: Message | None) -> None:
        """Learn new mappings by comparing `response` with `recorded`, the response in the trace.

        Then replace the current values in `response` with the recorded values, in place.
        """
        if response.__schema__.name == "MetadataResponse":
            self.names.learn(recorded)
        api = response.__schema__.name.removesuffix("Response")
        self._back(api, recorded, response, "", ValueScope(_group(request) if request is not None else ""))

    def _back(self, api: str, recorded: Struct, response: Struct, parent: str, place: ValueScope) -> None:
        place = self._place(recorded, parent, place)
        for field in recorded.__schema__.fields:
            old, new = getattr(recorded, field.name), getattr(response, field.name)
            if old is None or new is None:
                continue
            if field.struct is not None:
                for one, other in self._pairs(api, field, old, new):
                    self._back(api, one, other, field.name, place)
            elif field.type == "RecordBytes":
                setattr(response, field.name, self._records_back(new, place))
            elif (rule := _KINDS.get(field.name)) is not None:
                kind, reach = rule
                scope = _scope(reach, place)
                if not field.array:
                    setattr(response, field.name, self._one_back(kind, scope, old, new))
                elif len(old) == len(new):
                    pairs = zip(old, new, strict=True)
                    setattr(response, field.name, [self._one_back(kind, scope, a, b) for a, b in pairs])
            elif field.name in _OFFSETS:
                self._offset_back(field, old, new, response, place)

    def _one_back(self, kind: str, scope: Any, old: Any, new: Any) -> Any:
        old, new = _plain(old), _plain(new)
        if type(old) is not type(new) or _is_unset(old, kind) or _is_unset(new, kind):
            return new
        known = self._current.get((kind, scope, old))
        if known is None and (kind, scope, new) not in self._recorded:
            self._current[kind, scope, old] = new
            self._recorded[kind, scope, new] = old
            return old
        return self._recorded.get((kind, scope, new), new)

    def _offset_back(self, field: Field, old: int, new: int, response: Struct, place: ValueScope) -> None:
        if new < 0 or old < 0 or place.topic is None:
            return
        where = (place.topic, place.partition)
        if where not in self._shifts and field.name in _FIRST_OFFSETS:
            self._shifts[where] = new - old
        setattr(response, field.name, new - self._shift(place))

    def _records_back(self, data: Any, place: ValueScope) -> Any:
        producers = {now: old for old, now in self.mapped("producer").items()}
        return _with_producers(data, producers, -self._shift(place))

    def _shift(self, place: ValueScope) -> int:
        return self._shifts.get((place.topic or "", place.partition), 0)

    def _pairs(self, api: str, field: Field, old: Any, new: Any) -> list[tuple[Any, Any]]:
        """Pair each recorded item of a field with the current item that corresponds to it.

        Items are paired by their identifying fields if the list's order is undefined, and otherwise by position.
        """
        if not field.array:
            return [(old, new)]
        if field.name not in {_snake(name) for name in UNORDERED.get(api, ())}:
            return list(zip(old, new, strict=False))
        theirs = {self._identity(item, is_recorded=False): item for item in new}
        ours = [(item, theirs.get(self._identity(item, is_recorded=True))) for item in old]
        if len(theirs) < len(new) or any(other is None for _, other in ours):
            return list(zip(old, new, strict=False))
        return ours

    def _identity(self, item: Struct, *, is_recorded: bool) -> str:
        parts = []
        for name in _IDENTITY:
            value = getattr(item, name, None)
            if value is None or (_is_unset(_plain(value)) and name == "topic_id"):
                continue
            if name in _KINDS:
                if name == "topic_id" and getattr(item, "name", None):
                    continue  # the name identifies it, and the id may not be mapped yet
                kind, _ = _KINDS[name]
                key = (kind, _EVERYWHERE, _plain(value))
                value = self._current.get(key, value) if is_recorded else value
            parts.append(f"{name}={_plain(value)!r}")
        return ",".join(parts)

    def _place(self, struct: Struct, parent: str, place: ValueScope) -> ValueScope:
        topic = topic_of(struct, parent, self.names)
        group = getattr(struct, "group_id", None)
        partition = next(
            (value for name in _PARTITION if type(value := getattr(struct, name, None)) is int), place.partition
        )
        return ValueScope(group if isinstance(group, str) and group else place.group, topic or place.topic, partition)


def _group(message: Message) -> str:
    group = getattr(message, "group_id", None)
    return group if isinstance(group, str) else ""


def _scope(kind: str, place: ValueScope) -> Any:
    if kind == _BY_GROUP:
        return place.group
    return (place.topic, place.partition) if kind == _BY_PARTITION else ""


def _plain(value: Any) -> Any:
    return bytes(value) if isinstance(value, memoryview | bytearray) else value


def _is_unset(value: Any, kind: str = "") -> bool:
    """Return whether a value is the protocol's placeholder for "none"."""
    if isinstance(value, int):
        return value < (1 if kind in ("session", "generation") else 0)
    return value in ("", ZERO_UUID)


def _snake(name: str) -> str:
    return "".join(f"_{letter.lower()}" if letter.isupper() else letter for letter in name)


def _with_producers(data: Any, producers: dict[int, int], shift: int) -> Any:
    """Return the batches with their producer ids mapped and their offsets moved by `shift`.

    Corrupt data is returned unchanged.
    """
    if not data or (not shift and all(old == new for old, new in producers.items())):
        return data
    out, position = bytearray(data), 0
    try:
        for batch in records.batches(data):
            if batch.magic == records.MAGIC and batch.producer_id in producers:
                records.set_producer_id(
                    memoryview(out)[position : position + batch.size_bytes], producers[batch.producer_id]
                )
            if shift:
                records.set_offset_and_epoch(out, batch.base_offset + shift, batch.partition_leader_epoch, position)
            position += batch.size_bytes
    except ProtocolError:
        return data
    return bytes(out)
