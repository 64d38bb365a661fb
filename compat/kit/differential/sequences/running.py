"""Runs random request sequences on klamm and Kafka, given the type of sequence (such as "share") and a seed."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from itertools import islice
from queue import SimpleQueue
from typing import Final, NamedTuple

from compat.kit.differential.sequences.classic import ClassicSequence
from compat.kit.differential.sequences.consumer import ConsumerSequence
from compat.kit.differential.sequences.sequence import RESTARTS, Difference, Restart, Sequence, Undecided
from compat.kit.differential.sequences.share import ShareSequence
from compat.kit.differential.sequences.share_state import ShareStateSequence
from compat.kit.differential.sequences.sides import Servers, Side
from compat.kit.differential.sequences.streams import StreamsSequence
from compat.kit.differential.sequences.transactions import TransactionSequence

KINDS: Final[Mapping[str, type[Sequence]]] = {
    "classic": ClassicSequence,
    "consumer": ConsumerSequence,
    "share": ShareSequence,
    "share-state": ShareStateSequence,
    "streams": StreamsSequence,
    "transactions": TransactionSequence,
}


class Outcome(NamedTuple):
    """The result of sending one random request sequence to klamm and Kafka.

    `difference` describes how their responses differed, if they did. `undecided` is the reason if the sequence had to
    stop early without a verdict.
    """

    steps: list[str]
    compared: int
    difference: str = ""
    undecided: str = ""


class _Play:
    """One sequence in progress. `outcome` is None until it has ended.

    `kind` is a key of `KINDS`, such as "share". Topic and group names are derived from `kind` and `seed`, so each
    combination can run only once on the same servers.
    """

    def __init__(self, sides: tuple[Side, Side], kind: str, seed: int, restarts: tuple[Restart, ...] = ()) -> None:
        self._sequence = KINDS[kind](sides, f"{kind}-{seed}", seed)
        self._stops = self._sequence.play(restarts)
        self.outcome: Outcome | None = None

    def advance(self) -> None:
        """Send requests and compare the responses, until the sequence needs a restart or ends."""
        sequence = self._sequence
        try:
            if next(self._stops, None) is None:
                self.outcome = Outcome(sequence.steps, sequence.compared)
        except Undecided as reason:
            self.outcome = Outcome(sequence.steps, sequence.compared, undecided=str(reason))
        except (Difference, OSError) as error:
            self.outcome = Outcome(sequence.steps, sequence.compared, f"{type(error).__name__}: {error}")

    def finish(self) -> Outcome:
        """Run the rest of a sequence that needs no further restart."""
        if self.outcome is None:
            self.advance()
        assert self.outcome is not None
        return self.outcome

    def close(self) -> None:
        """Clean up after a sequence that has not ended."""
        self._stops.close()


def play_all(servers: Servers, kind: str, seeds: Iterable[int]) -> Iterator[tuple[int, Outcome]]:
    """Run one sequence per seed, and yield (seed, outcome). Sequences mostly wait, so they run in parallel."""
    free = SimpleQueue[tuple[Side, Side]]()
    for pair in servers.pairs:
        free.put(pair)

    def job(seed: int) -> tuple[int, Outcome]:
        sides = free.get()
        try:
            return seed, _Play(sides, kind, seed).finish()
        finally:
            free.put(sides)

    with ThreadPoolExecutor(len(servers.pairs)) as pool:
        yield from pool.map(job, seeds)


def play_with_restarts(servers: Servers, kind: str, seeds: Iterable[int], jobs: int) -> Iterator[tuple[int, Outcome]]:
    """Run one sequence per seed with the restarts in `RESTARTS`, and yield (seed, outcome).

    Kafka takes much longer to restart than a sequence takes to run. So one sequence for each pair of connections runs
    up to the next restart, `jobs` at a time, and they all share that restart.
    """
    remaining = iter(seeds)
    while batch := list(islice(remaining, len(servers.pairs))):
        with ExitStack() as stack, ThreadPoolExecutor(jobs) as pool:
            plays = [
                stack.enter_context(closing(_Play(sides, kind, seed, RESTARTS)))
                for sides, seed in zip(servers.pairs, batch, strict=False)
            ]
            for restart in RESTARTS:
                list(pool.map(_Play.advance, [play for play in plays if play.outcome is None]))
                if any(play.outcome is None for play in plays):
                    servers.restart(kill=restart.is_kill)
            yield from zip(batch, pool.map(_Play.finish, plays), strict=True)
