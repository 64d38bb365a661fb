"""Registrations of controllers are written and removed (KIP-919, KIP-1312)."""

from __future__ import annotations

import pytest

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.metadata_records import FeatureLevelRecord, UnregisterControllerRecord
from klamm.kproto.messages.unregister_controller import UnregisterControllerRequest
from klamm.metadata.controller.activation import ControllerRegistrations
from klamm.metadata.image.cluster import ControllerRegistration
from klamm.metadata.image.difference import difference
from klamm.metadata.image.image import EMPTY, MetadataDelta, MetadataImage

HERE, GONE = 1, 2


def image(level: int = 33) -> MetadataImage:
    delta = MetadataDelta(EMPTY)
    delta.apply(FeatureLevelRecord(name="metadata.version", feature_level=level))
    for node_id in (HERE, GONE):
        delta.apply(ControllerRegistration(node_id, bytes(16), {}, {}).to_record())
    return delta.build(3, 1)


def test_a_registration_is_removed() -> None:
    state = image()
    decision = ControllerRegistrations(lambda: state, HERE).unregister(UnregisterControllerRequest(controller_id=GONE))
    assert decision.records == [UnregisterControllerRecord(controller_id=GONE)]
    delta = MetadataDelta(state)
    delta.apply(decision.records[0])
    after = delta.build(4, 1)
    assert list(after.cluster.controllers) == [HERE]
    assert difference(state, after).controllers == {GONE: None}


@pytest.mark.parametrize(
    ("node_id", "level", "code"),
    [
        (HERE, 33, errors.INVALID_REQUEST),
        (9, 33, errors.CONTROLLER_ID_NOT_REGISTERED),
        (GONE, 32, errors.UNSUPPORTED_VERSION),
    ],
)
def test_what_is_refused(node_id: int, level: int, code: int) -> None:
    state = image(level)
    with pytest.raises(KafkaError) as refused:
        ControllerRegistrations(lambda: state, HERE).unregister(UnregisterControllerRequest(controller_id=node_id))
    assert refused.value.code == code
