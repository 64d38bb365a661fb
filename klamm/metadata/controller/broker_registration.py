"""Validates a broker's registration, and builds its record."""

from __future__ import annotations

import logging
from collections.abc import Sequence

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.metadata_records import RegisterBrokerRecord
from klamm.kproto.messages.broker_registration import BrokerRegistrationRequest
from klamm.kproto.uuids import uuid_text
from klamm.metadata.features import METADATA_VERSION
from klamm.metadata.image.image import MetadataImage

_logger = logging.getLogger(__name__)

_COUNT_MAX = 1000
_RESERVED_DIRS = 100
"""The number of reserved directory ids (KIP-858).

The lowest ids are reserved because they stand for special states of a replica, such as lost or unassigned, not for real
directories.
"""


def check_registration(request: BrokerRegistrationRequest, image: MetadataImage) -> None:
    """Validate a registration in Kafka's order, and log the reason for a refusal.

    Raises KafkaError: BROKER_ID_NOT_REGISTERED, INVALID_REGISTRATION, UNSUPPORTED_VERSION.
    """
    try:
        _check(request, image)
    except KafkaError as error:
        # The response has only the code, so the broker cannot log the reason.
        _logger.warning("refused to register broker %d: %s", request.broker_id, error.message)
        raise


def _check(request: BrokerRegistrationRequest, image: MetadataImage) -> None:
    check_counts(request.listeners, request.features, request.log_dirs)
    if request.is_migrating_zk_broker:
        raise KafkaError(errors.BROKER_ID_NOT_REGISTERED, "Controller does not support registering ZK brokers.")
    _check_directories(request, image)
    _check_features(request, image)


def registration_record(request: BrokerRegistrationRequest, broker_epoch: int) -> RegisterBrokerRecord:
    """Build the record that registers a broker, which starts out fenced."""
    return RegisterBrokerRecord(
        broker_id=request.broker_id,
        incarnation_id=request.incarnation_id,
        broker_epoch=broker_epoch,
        end_points=[
            RegisterBrokerRecord.BrokerEndpoint(
                name=e.name, host=e.host, port=e.port, security_protocol=e.security_protocol
            )
            for e in request.listeners
        ],
        features=[
            RegisterBrokerRecord.BrokerFeature(
                name=f.name,
                min_supported_version=f.min_supported_version,
                max_supported_version=f.max_supported_version,
            )
            for f in request.features
        ],
        rack=request.rack,
        log_dirs=list(request.log_dirs),
    )


def check_counts(*arrays: Sequence[object]) -> None:
    """Raise INVALID_REGISTRATION if there are too many listeners, features or directories."""
    if any(len(array) > _COUNT_MAX for array in arrays):
        raise _invalid(f"A node cannot register more than {_COUNT_MAX} listeners, features or directories")


def _check_directories(request: BrokerRegistrationRequest, image: MetadataImage) -> None:
    if not request.log_dirs:
        raise _invalid("No directories specified in request")
    if any(int.from_bytes(directory, "big") < _RESERVED_DIRS for directory in request.log_dirs):
        raise _invalid("Reserved directory ID in request")
    if len(set(request.log_dirs)) != len(request.log_dirs):
        raise _invalid("Duplicate directory ID in request")
    for broker in image.cluster.brokers.values():
        if broker.broker_id == request.broker_id:
            continue
        for directory in request.log_dirs:
            if directory in broker.log_dirs:
                raise _invalid(f"Broker {broker.broker_id} is already registered with directory {uuid_text(directory)}")


def _check_features(request: BrokerRegistrationRequest, image: MetadataImage) -> None:
    """Check that the broker supports every finalized feature level.

    If the broker does not list a feature, it supports only level 0 of that feature. If the cluster does not know a
    feature, the feature's level is 0, so a broker that requires a higher level is rejected.
    """
    offered = {f.name: (f.min_supported_version, f.max_supported_version) for f in request.features}
    for name, (low, high) in offered.items():
        _check_level(name, image.features.get(name, 0), low, high)
    if METADATA_VERSION not in offered:
        raise _invalid("Request features do not contain 'metadata.version'")
    for name, level in image.features.items():
        if name not in offered:
            _check_level(name, level, 0, 0)


def _check_level(name: str, level: int, low: int, high: int) -> None:
    if not low <= level <= high:
        raise KafkaError(
            errors.UNSUPPORTED_VERSION,
            f"Unable to register because the broker does not support finalized version {level} of {name}. "
            f"The broker wants a version between {low} and {high}, inclusive.",
        )


def _invalid(message: str) -> KafkaError:
    return KafkaError(errors.INVALID_REGISTRATION, message)
