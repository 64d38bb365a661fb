"""Some of the damaged copies, chosen by a seed. Faults injected into klamm check that the comparison finds them."""

from __future__ import annotations

import random
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from compat.storage.damage import node_files
from compat.storage.damage.comparing import Outcome
from compat.storage.damage.copies import Copy, copy_sparse
from compat.storage.damage.damages import DAMAGES, Damage, Kind
from compat.storage.damage.facts import file_facts
from compat.storage.damage.opening import KafkaOpener, KlammOpener
from compat.storage.damage.page import PAGE, page
from compat.storage.damage.reasons import judge_node
from compat.storage.damage.run import judge, judge_copies, open_all, open_baselines, unexplained_of
from compat.storage.damage.template import Template, templates
from klamm.log.partition import segment_recovery
from klamm.log.partition.epoch_checkpoint import LeaderEpochs
from klamm.log.producers.producer_state import ProducerState
from klamm.log.segment.segment import LogSegment

SEED = 1
COPIES = 40
NODE_CASES = 3

pytestmark = pytest.mark.needs("java", "mvn")


@pytest.mark.not_in_ci("starts real Kafka")
def test_copies_opened_and_served(tmp_path: Path) -> None:
    verdicts = judge_copies(tmp_path, range(COPIES), SEED, is_served=True)
    assert not unexplained_of(verdicts), "\n".join(unexplained_of(verdicts))
    assert sum(verdict.kind == "equal" for verdict in verdicts) >= COPIES // 3
    print(f"{COPIES} copies, seed {SEED}")


@pytest.mark.not_in_ci("starts real Kafka")
def test_files_of_a_node(tmp_path: Path) -> None:
    outcomes = node_files.run_cases(node_files.choose(SEED, NODE_CASES), tmp_path)
    for name, (kafka, klamm) in outcomes.items():
        kind, text = judge_node(name, kafka, klamm)
        assert kind != "unexplained", f"{name}: {text}"


def test_the_page_is_that_of_the_table() -> None:
    assert PAGE.read_text() == page(), "run python -m compat.storage.damage.page"


# -- calibration: the comparison must report a fault that is injected into klamm --


class Place(NamedTuple):
    """A directory for copies, and Kafka's classes to open them."""

    directory: Path
    kafka: KafkaOpener


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Place]:
    directory = tmp_path_factory.mktemp("calibration")
    kafka = KafkaOpener(directory)
    yield Place(directory, kafka)
    kafka.close()


def _template(name: str) -> Template:
    return next(template for template in templates() if template.name == name)


def _judged(place: Place, template: Template, damage: Damage, recovery_point: int) -> list[str]:
    """The unexplained differences of one copy with that damage."""
    masters = place.directory / "masters"
    directory = masters / "0"
    copy_sparse(template.directory, directory)
    note = damage(directory, random.Random(3))
    assert note is not None
    copy = Copy(0, template, (Kind("calibration", "one"),), note, recovery_point, template.log_start)
    theirs = open_all(place.kafka, [copy], masters, place.directory)[0]
    baseline = next(iter(open_baselines(place.kafka, [copy], place.directory).values()))
    klamm = KlammOpener()
    ours = open_all(klamm, [copy], masters, place.directory)[0]
    klamm.close()
    outcome = Outcome(copy, theirs[0], ours[0], theirs[1], ours[1], baseline, file_facts(directory))
    return judge(outcome).unexplained


def _torn(place: Place) -> list[str]:
    return _judged(place, _template("rich-killed"), DAMAGES[Kind("active log", "torn")], 0)


def _flipped(place: Place) -> list[str]:
    return _judged(place, _template("rich-killed"), DAMAGES[Kind("active log", "CRC")], 0)


def _shifted(place: Place) -> list[str]:
    return _judged(place, _template("rich-clean"), DAMAGES[Kind("index", "positions shifted")], 1 << 40)


@pytest.mark.not_in_ci("starts real Kafka")
def test_without_a_fault_all_is_explained(place: Place) -> None:
    assert [_torn(place), _flipped(place), _shifted(place)] == [[], [], []]


@pytest.mark.not_in_ci("starts real Kafka")
def test_a_kept_torn_batch_is_found(place: Place, monkeypatch: pytest.MonkeyPatch) -> None:
    take = LogSegment.take

    def keep_all(segment: LogSegment, part: segment_recovery.ValidPart) -> None:
        take(segment, part._replace(size=segment.open_or_create().size()))

    monkeypatch.setattr(LogSegment, "take", keep_all)
    assert any("log:" in line for line in _torn(place))


@pytest.mark.not_in_ci("starts real Kafka")
def test_an_unchecked_crc_is_found(place: Place, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(segment_recovery, "_crc32c", _Agreeing)
    assert _flipped(place)


class _Agreeing:
    """A function whose checksum is always the stored one."""

    def __call__(self, data: memoryview, value: int = 0) -> object:
        return self

    def __ne__(self, other: object) -> bool:
        return False

    def __eq__(self, other: object) -> bool:
        return True

    __hash__ = None  # type: ignore[assignment]


@pytest.mark.not_in_ci("starts real Kafka")
def test_producers_that_are_not_rebuilt_are_found(place: Place, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(segment_recovery, "take_batch", lambda producers, header, batch: None)
    assert any("snapshots" in line for line in _torn(place))


@pytest.mark.not_in_ci("starts real Kafka")
def test_a_trusted_index_is_found(place: Place, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(LogSegment, "_checked", lambda segment, offset, position: position)
    monkeypatch.setattr(LogSegment, "_check_end", lambda segment, time_index: None)

    def last_index(directory: Path, chance: object) -> str:
        path = sorted(directory.glob("*.log"))[-1].with_suffix(".index")
        path.write_bytes(struct.pack(">ii", 2, 13))  # within the first batch
        return path.name

    assert _judged(place, _template("rich-clean"), last_index, 1 << 40)


@pytest.mark.not_in_ci("starts real Kafka")
def test_unread_epochs_are_found(place: Place, monkeypatch: pytest.MonkeyPatch) -> None:
    read_valid_part = segment_recovery.read_valid_part

    def forget(
        segment: LogSegment, epochs: LeaderEpochs, producers: ProducerState, known: segment_recovery.ValidPart | None
    ) -> segment_recovery.ValidPart:
        return read_valid_part(segment, LeaderEpochs(), producers, known)

    monkeypatch.setattr(segment_recovery, "read_valid_part", forget)
    deleted = DAMAGES[Kind("epochs", "deleted")]
    assert any("epochs" in line for line in _judged(place, _template("rich-killed"), deleted, 0))
