"""AlterClientQuotas: sets and removes client quotas (KIP-546, KIP-612 for IP addresses, KIP-599 for mutations).

Each entity is changed atomically, and independently of the others in the request.
"""

from __future__ import annotations

import math
import re
import socket
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.metadata_records import ClientQuotaRecord
from klamm.kproto.messages.alter_client_quotas import AlterClientQuotasRequest, AlterClientQuotasResponse
from klamm.kproto.schema import Message
from klamm.log.state_machine import Decision
from klamm.metadata.hash_order import in_hash_order
from klamm.metadata.image.client_quotas import CLIENT_ID, ENTITY_TYPES, IP, USER
from klamm.metadata.image.image import MetadataImage
from klamm.runtime.steps import Work
from klamm.system.collector import without_frames

Entity = dict[str, str | None]
"""Entity type -> name; None is the default entity of that type."""

_LONG_MAX, _INT_MAX = 2**63 - 1, 2**31 - 1
_CLIENT_QUOTAS: Final[Mapping[str, float | None]] = {
    "producer_byte_rate": _LONG_MAX,
    "consumer_byte_rate": _LONG_MAX,
    "request_percentage": None,
    "controller_mutation_rate": None,
}
_ADDRESS_QUOTAS: Final[Mapping[str, float | None]] = {"connection_creation_rate": _INT_MAX}
"""The quota keys that are valid for IP addresses.

Each key maps to its maximum if the quota is an integer, or to None if any positive number is allowed.
"""
_FRACTION_MAX: Final = 1e-6
_TYPES_EXPECTED: Final = 3
_ENTITIES_PER_STEP: Final = 16
_PARTS_MAX: Final = 64
_HOST_NAME: Final = re.compile(r"(?!-)[A-Za-z0-9_-]{1,63}(?<!-)(?:\.(?!-)[A-Za-z0-9_-]{1,63}(?<!-))*\.?")


class ClientQuotaControl:
    """Handles AlterClientQuotas."""

    def __init__(self, state: Callable[[], MetadataImage]) -> None:
        self._state = state

    def alter(self, request: AlterClientQuotasRequest) -> Work[Decision[AlterClientQuotasResponse, Message]]:
        """Set and remove quotas, or only validate the request if it has `validate_only`.

        Each entity has its own error code in the response. If an entity appears twice, its first change is applied, but
        the response reports an error for it, as in Kafka. Raises KafkaError if an entity has far more components or
        quotas than a valid request could have.
        """
        records: list[Message] = []
        rows_by_entity: dict[tuple[tuple[str, str | None], ...], AlterClientQuotasResponse.EntryData] = {}
        for number, row in enumerate(request.entries, 1):
            if not number % _ENTITIES_PER_STEP:
                yield
            if len(row.entity) > _PARTS_MAX:
                raise _invalid(f"A client quota entity of {len(row.entity)} parts: there are {len(ENTITY_TYPES)} types")
            if len(row.ops) > _PARTS_MAX:
                raise _invalid(f"{len(row.ops)} quotas for one entity: there are {len(_CLIENT_QUOTAS)} keys")
            entity = {e.entity_type: e.entity_name for e in row.entity}
            key = tuple(sorted(entity.items()))
            keys = [op.key for op in row.ops]
            changes: list[Message] = []
            failure: KafkaError | None = None
            try:
                if key in rows_by_entity or len(set(keys)) < len(keys):
                    raise _invalid(f"Ignoring duplicate entity {_entity_text(entity, len(row.entity))}")
                changes = self._changes(entity, row.ops)
            except KafkaError as error:
                failure = without_frames(error)
            records += changes
            rows_by_entity[key] = _response_row(entity, len(row.entity), failure)
        response = AlterClientQuotasResponse(throttle_time_ms=0, entries=list(rows_by_entity.values()))
        return Decision(response, [] if request.validate_only else records)

    def _changes(self, entity: Entity, ops: Sequence[AlterClientQuotasRequest.EntryData.OpData]) -> list[Message]:
        _check_entity(entity)
        limits = _limits(entity)
        current = self._state().client_quotas.get(tuple(sorted(entity.items())), {})
        by_key = {op.key: op for op in ops}
        rows = [
            ClientQuotaRecord.EntityData(entity_type=kind, entity_name=entity[kind])
            for kind in in_hash_order(entity, _TYPES_EXPECTED)
        ]
        records: list[Message] = []
        for key in in_hash_order(by_key, len(ops)):
            op = by_key[key]
            if op.remove:
                if key in current:
                    records.append(ClientQuotaRecord(entity=rows, key=key, value=0.0, remove=True))
                continue
            _check_value(limits, key, op.value)
            if current.get(key) != op.value:
                records.append(ClientQuotaRecord(entity=rows, key=key, value=op.value, remove=False))
        return records


def _check_entity(entity: Entity) -> None:
    if not entity:
        raise _invalid("Invalid empty client quota entity")
    for kind in in_hash_order(entity, len(entity)):
        if kind not in ENTITY_TYPES:
            raise _invalid(f"Unhandled client quota entity type: {kind}")
        if entity[kind] == "":
            raise _invalid(f"Empty {kind} not supported")


def _limits(entity: Entity) -> Mapping[str, float | None]:
    if IP not in entity:
        return _CLIENT_QUOTAS
    if USER in entity or CLIENT_ID in entity:
        raise _invalid("Invalid quota entity combination, IP entity shouldnot be combined with User or ClientId")
    address = entity[IP]
    if address is not None and not _is_address(address):
        raise _invalid(f"{address} is not a valid IP or resolvable host.")
    return _ADDRESS_QUOTAS


def _is_address(text: str) -> bool:
    """Return whether `text` is an IP address or a plausible host name.

    Kafka checks a host name by resolving it. klamm checks only its form, because controller commands must not do I/O.
    """
    for family in (socket.AF_INET, socket.AF_INET6):
        try:
            socket.inet_pton(family, text)
        except OSError:
            continue
        return True
    return _HOST_NAME.fullmatch(text) is not None and not text.rstrip(".").rpartition(".")[2].isdecimal()


def _check_value(limits: Mapping[str, float | None], key: str, value: float) -> None:
    if key not in limits:
        raise _invalid(f"Invalid configuration key {key}")
    if not math.isfinite(value):
        raise _invalid(f"Quota {key} must be a finite number")
    if value <= 0:
        raise _invalid(f"Quota {key} must be greater than 0")
    limit = limits[key]
    if limit is None:
        return
    if value > float(limit):
        name = "an INT" if limit == _INT_MAX else "a LONG"
        raise _invalid(f"Proposed value for {key} is too large for {name}.")
    if math.fmod(value, 1.0) > _FRACTION_MAX:
        raise _invalid(f"{key} cannot be a fractional value.")


def _response_row(entity: Entity, expected: int, failure: KafkaError | None) -> AlterClientQuotasResponse.EntryData:
    row = AlterClientQuotasResponse.EntryData
    return row(
        error_code=failure.code if failure else errors.NONE,
        error_message=failure.message if failure else None,
        entity=[row.EntityData(entity_type=k, entity_name=entity[k]) for k in in_hash_order(entity, expected)],
    )


def _entity_text(entity: Entity, expected: int) -> str:
    names = (f"{k}={'null' if entity[k] is None else entity[k]}" for k in in_hash_order(entity, expected))
    return f"ClientQuotaEntity(entries={{{', '.join(names)}}})"


def _invalid(message: str) -> KafkaError:
    return KafkaError(errors.INVALID_REQUEST, message)
