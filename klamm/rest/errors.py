"""The errors of the API, with the codes of Confluent's REST Proxy."""

from __future__ import annotations

from typing import Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError

BAD_REQUEST: Final = 40002
TOPIC_NOT_FOUND: Final = 40401
PARTITION_NOT_FOUND: Final = 40402
UNKNOWN_PARTITION: Final = 40403
KEY_SCHEMA_MISSING: Final = 42201
VALUE_SCHEMA_MISSING: Final = 42202
CONVERSION_FAILED: Final = 42203
INVALID_SCHEMA: Final = 42205
NOT_SERIALIZABLE: Final = 42207
KAFKA_ERROR: Final = 50002
RETRIABLE_ERROR: Final = 50003

_BAD_REQUESTS: Final = frozenset(
    {
        errors.INVALID_CONFIG,
        errors.INVALID_PARTITIONS,
        errors.INVALID_REPLICATION_FACTOR,
        errors.INVALID_REPLICA_ASSIGNMENT,
        errors.INVALID_REQUEST,
        errors.INVALID_TOPIC_EXCEPTION,
        errors.POLICY_VIOLATION,
        errors.SECURITY_DISABLED,
        errors.TOPIC_ALREADY_EXISTS,
        errors.TOPIC_DELETION_DISABLED,
        errors.UNSUPPORTED_VERSION,
    }
)
_FORBIDDEN: Final = frozenset(
    {
        errors.TOPIC_AUTHORIZATION_FAILED,
        errors.GROUP_AUTHORIZATION_FAILED,
        errors.CLUSTER_AUTHORIZATION_FAILED,
        errors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    }
)


class RestError(Exception):
    """An error response. The first three digits of `code` are the HTTP status."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(message)
        self.code, self.message = code, message

    @property
    def status(self) -> int:
        return self.code if self.code < 1000 else self.code // 100


def from_kafka(error: KafkaError) -> RestError:
    """Convert a Kafka error to the error that Confluent's REST Proxy returns for it."""
    info = errors.info(error.code)
    message = error.message or info.message
    if error.code in _BAD_REQUESTS:
        return RestError(BAD_REQUEST, message)
    if error.code in _FORBIDDEN:
        return RestError(40301, message)
    if error.code in (errors.UNKNOWN_TOPIC_OR_PARTITION, errors.UNKNOWN_TOPIC_ID):
        return RestError(UNKNOWN_PARTITION, message)
    return RestError(RETRIABLE_ERROR if info.retriable else KAFKA_ERROR, message)


def topic_not_found() -> RestError:
    return RestError(TOPIC_NOT_FOUND, "Topic not found.")


def partition_not_found() -> RestError:
    return RestError(PARTITION_NOT_FOUND, "Partition not found.")
