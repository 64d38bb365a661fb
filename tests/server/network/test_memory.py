"""Large requests with little memory: whatever some clients do, other requests complete, and memory is limited."""

from __future__ import annotations

import random

import pytest

from klamm.server.network.memory import READ_BYTES, RequestMemory
from tests.clock import FakeClock

LIMIT, LARGEST = 4_000_000, 2_000_000


class Peer:
    """Sends `size` bytes, but stalls forever after `stops_at`. It reads like a connection unless it is paused."""

    def __init__(self, memory: RequestMemory, size: int, stops_at: int) -> None:
        self.memory, self.size, self.stops_at = memory, size, stops_at
        self.received = 0
        self.is_paused = self.is_gone = False

    @property
    def is_done(self) -> bool:
        return self.received == self.size

    def resume_reading(self) -> None:
        self.is_paused = False

    def give_up(self) -> None:
        self.is_gone = True
        self.memory.hold(self, 0)

    def read(self) -> None:
        end = min(self.size, self.stops_at)
        if self.is_paused or self.is_gone or self.received >= end:
            return
        self.received = min(self.received + READ_BYTES, end)
        if not self.memory.hold(self, 0 if self.is_done else self.received, self.size - self.received):
            self.is_paused = True


@pytest.mark.parametrize("seed", range(20))
def test_clients_that_keep_sending_are_served(seed: int) -> None:
    draw = random.Random(seed)
    clock = FakeClock()
    memory = RequestMemory(LIMIT, clock, LARGEST)
    peers = []
    for _ in range(60):
        size = draw.randrange(100_000, LARGEST)
        peers.append(Peer(memory, size, draw.choice([size, size, draw.randrange(size)])))
    living = [peer for peer in peers if peer.stops_at == peer.size]
    most = 0
    for _ in range(5000):
        for peer in peers:
            peer.read()
            most = max(most, memory.used_bytes)
        clock.advance(draw.randrange(40))
        if all(peer.is_done or peer.is_gone for peer in living):
            break
    assert all(peer.is_done for peer in living)
    assert most <= LIMIT + 2 * LARGEST + len(peers) * READ_BYTES


def test_requests_being_served_disconnect_no_client() -> None:
    """They will release their memory, so no client is disconnected."""
    memory = RequestMemory(LIMIT, FakeClock(), LARGEST)
    memory.take(LIMIT + LARGEST)
    peer = Peer(memory, 1_000_000, 1_000_000)
    peer.read()
    assert peer.is_paused and not peer.is_gone
    memory.give(LARGEST)
    assert not peer.is_paused
