"""Runs random request sequences on klamm and Kafka, given the type of sequence (such as "share") and a seed."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from queue import SimpleQueue
from typing import Final, NamedTuple

from compat.kit.differential.sequences.classic import ClassicSequence
from compat.kit.differential.sequences.consumer import ConsumerSequence
from compat.kit.differential.sequences.sequence import Difference, Sequence, Undecided
from compat.kit.differential.sequences.share import ShareSequence
from compat.kit.differential.sequences.sides import Side
from compat.kit.differential.sequences.streams import StreamsSequence
from compat.kit.differential.sequences.transactions import TransactionSequence

KINDS: Final[Mapping[str, type[Sequence]]] = {
    "classic": ClassicSequence,
    "consumer": ConsumerSequence,
    "share": ShareSequence,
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


def play(sides: tuple[Side, Side], kind: str, seed: int) -> Outcome:
    """Send the random requests that `seed` generates to both servers, and compare the responses.

    `kind` is a key of `KINDS`, such as "share". Topic and group names are derived from `kind` and `seed`, so each
    combination can run only once on the same servers.
    """
    sequence = KINDS[kind](sides, f"{kind}-{seed}", seed)
    try:
        sequence.play()
    except Undecided as reason:
        return Outcome(sequence.steps, sequence.compared, undecided=str(reason))
    except (Difference, OSError) as error:
        return Outcome(sequence.steps, sequence.compared, f"{type(error).__name__}: {error}")
    return Outcome(sequence.steps, sequence.compared)


def play_all(pairs: list[tuple[Side, Side]], kind: str, seeds: Iterable[int]) -> Iterator[tuple[int, Outcome]]:
    """Run one sequence per seed, and yield (seed, outcome).

    Sequences mostly wait, so they run in parallel. Each item of `pairs` has connections to the two servers, and serves
    one sequence at a time.
    """
    free = SimpleQueue[tuple[Side, Side]]()
    for pair in pairs:
        free.put(pair)

    def job(seed: int) -> tuple[int, Outcome]:
        sides = free.get()
        try:
            return seed, play(sides, kind, seed)
        finally:
            free.put(sides)

    with ThreadPoolExecutor(len(pairs)) as pool:
        yield from pool.map(job, seeds)
