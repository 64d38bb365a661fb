"""The broker that responses name as the controller."""

from __future__ import annotations

import pytest

from klamm.kproto.formats.metadata_records import RegisterBrokerRecord
from klamm.metadata.image.cluster import ClusterImage
from klamm.metadata.image.image import EMPTY, MetadataDelta
from klamm.server.topic_listing import controller_for_clients

Row = RegisterBrokerRecord


def cluster(**fenced: bool) -> ClusterImage:
    """Return a cluster of brokers b1, b2, ... with the listener CLIENTS. Each argument says whether one is fenced."""
    delta = MetadataDelta(EMPTY)
    for name, is_fenced in fenced.items():
        end_point = Row.BrokerEndpoint(name="CLIENTS", host=name, port=9092, security_protocol=0)
        broker_id = int(name[1:])
        delta.apply(
            Row(broker_id=broker_id, incarnation_id=bytes(16), broker_epoch=1, end_points=[end_point], features=[],
                fenced=is_fenced, log_dirs=[])
        )  # fmt: skip
    return delta.build(0, 1).cluster


@pytest.mark.parametrize(
    ("controller_id", "own_id", "told"),
    [
        (2, 1, 2),  # the active controller, if it is an unfenced broker
        (101, 1, 1),  # clients do not know separate controllers
        (-1, 2, 2),
        (101, 3, 1),  # a fenced broker does not name itself
        (3, 3, 1),
    ],
)
def test_the_controller_for_clients_is_an_unfenced_broker(controller_id: int, own_id: int, told: int) -> None:
    image = cluster(b1=False, b2=False, b3=True)
    assert controller_for_clients(image, "CLIENTS", controller_id, own_id) == told


def test_without_a_broker_there_is_none() -> None:
    assert controller_for_clients(cluster(b1=True), "CLIENTS", 1, 1) == -1
    assert controller_for_clients(cluster(b1=False), "OTHER", 1, 1) == -1
