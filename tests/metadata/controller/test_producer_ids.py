"""Tests where a cluster's producer ids start."""

from types import SimpleNamespace

from klamm.metadata.controller.producer_ids import BLOCK_SIZE, ProducerIdControl
from klamm.metadata.image.image import EMPTY
from klamm.runtime.entropy import SeededEntropy


def allocate(next_producer_id: int, seed: int):
    image = EMPTY._replace(next_producer_id=next_producer_id)
    brokers = SimpleNamespace(current_broker=lambda broker_id, broker_epoch: None)
    return ProducerIdControl(lambda: image, brokers, SeededEntropy(seed), starts_at_random=True).allocate(1, 1)


def test_each_new_cluster_starts_at_another_block() -> None:
    firsts = {allocate(0, seed).response.first for seed in range(20)}
    assert len(firsts) == 20
    assert all(BLOCK_SIZE <= first < 2**31 for first in firsts)


def test_later_blocks_follow_the_first() -> None:
    first = allocate(0, seed=1)
    (record,) = first.records
    assert allocate(record.next_producer_id, seed=2).response.first == first.response.first + BLOCK_SIZE
