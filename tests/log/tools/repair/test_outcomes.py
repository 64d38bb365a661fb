"""`klamm log repair` keeps the outcome of transactions, names what is lost, and brings no deleted record back."""

import json
from pathlib import Path

import pytest

from klamm.cli.main import main
from klamm.kproto.formats.metadata_records import PartitionChangeRecord
from klamm.kproto.records import Record, batches, build_batch, build_marker, iter_records
from klamm.log.dirs import meta_properties
from klamm.log.dirs.meta_properties import MetaProperties
from klamm.log.disk import checkpoint
from klamm.log.disk.disk import RealDisk
from klamm.log.producers.producer_state import read_marker
from klamm.metadata.record_codec import data_batch
from tests.log.data_directory import DIRECTORY_ID, NODE_ID, TIME, TOPIC_ID, flip, logs

DROP = "--drop-damaged-batches"


@pytest.fixture
def run(capsys):
    def run(*arguments):
        status = main(["log", *map(str, arguments), "--json"])
        return status, [json.loads(line) for line in capsys.readouterr().out.splitlines()]

    return run


def stored(data):
    """Return each batch with its segment and position."""
    found = []
    for path in logs(data):
        position = 0
        for batch in batches(path.read_bytes()):
            found.append((path, position, batch))
            position += batch.size_bytes
    return found


def outcomes(data):
    """Return "committed", "aborted" or "open" for the offset of each transactional batch."""
    found, undecided = {}, []
    for _, _, batch in stored(data):
        if batch.is_control:
            found |= dict.fromkeys(undecided, "aborted" if read_marker(batch.view)[0] else "committed")
            undecided = []
        elif batch.is_transactional:
            undecided.append(batch.base_offset)
    return found | dict.fromkeys(undecided, "open")


def marker(data, *, is_abort):
    return next(each for each in stored(data) if each[2].is_control and read_marker(each[2].view)[0] == is_abort)


def zero(path, position, batch):
    old = path.read_bytes()
    path.write_bytes(old[:position] + bytes(batch.size_bytes) + old[position + batch.size_bytes :])


def lost(rows):
    return [(row["first_offset"], row.get("last_offset")) for row in rows if row.get("action") == "lost"]


def add_replica(data, **changes):
    change = PartitionChangeRecord(
        partition_id=0, topic_id=TOPIC_ID, replicas=[NODE_ID, 2], directories=[DIRECTORY_ID, bytes(16)], **changes
    )
    with (data / "__cluster_metadata-0" / f"{0:020}.log").open("ab") as file:
        file.write(data_batch([change], 30, base_offset=4, leader_epoch=1, timestamp_ms=TIME))


@pytest.mark.parametrize("is_abort", [True, False])
@pytest.mark.parametrize("at", [11, 18, 30, 50, 69, 76])
def test_a_marker_with_a_flipped_bit_is_restored(data, run, is_abort, at):
    before = [list(iter_records(batch)) for _, _, batch in stored(data)]
    path, position, _ = marker(data, is_abort=is_abort)
    flip(path, position + at)
    path.with_suffix(".txnindex").unlink()
    status, rows = run("repair", data)
    assert (status, lost(rows)) == (0, [])
    assert [list(iter_records(batch)) for _, _, batch in stored(data)] == before


def test_the_transaction_index_shows_an_abort(data, run):
    before = outcomes(data)
    zero(*marker(data, is_abort=True))
    assert run("repair", data)[0] == 0
    assert outcomes(data) == before


@pytest.mark.parametrize("options", [[], [DROP]])
def test_a_lost_outcome_is_an_abort_and_is_reported(data, run, options):
    path, position, batch = marker(data, is_abort=False)
    decided = [offset for offset, each in outcomes(data).items() if each == "committed" and offset < batch.base_offset]
    zero(path, position, batch)
    assert run("repair", "--dry-run", *options, data)[0] == 1
    status, rows = run("repair", *options, data)
    assert (status, rows[-1]["lost_outcomes"], rows[-1]["left"]) == (1, 1, 0)
    assert (decided[0], batch.base_offset - 1) in lost(rows)
    assert {outcomes(data)[offset] for offset in decided} == {"aborted"}


@pytest.mark.parametrize("is_abort", [True, False])
@pytest.mark.parametrize("options", [[], [DROP]])
def test_a_damaged_data_batch_does_not_change_its_transaction(data, run, is_abort, options):
    before, everything = outcomes(data), stored(data)
    path, position, batch = everything[everything.index(marker(data, is_abort=is_abort)) - 1]
    flip(path, position + 70)
    status, rows = run("repair", *options, data)
    last = batch.last_offset if options else everything[-1][2].last_offset
    assert (status, lost(rows)) == (0, [(batch.base_offset, last)])
    assert outcomes(data) == {
        offset: each for offset, each in before.items() if not batch.base_offset <= offset <= last
    }


def test_a_replica_gets_no_marker_where_its_leader_has_other_batches(data, run):
    add_replica(data)
    everything = stored(data)
    path, position, batch = everything[everything.index(marker(data, is_abort=True)) - 1]
    flip(path, position + 70)
    status, rows = run("repair", data)
    assert status == 1 and any("must catch up" in row.get("message", "") for row in rows)
    assert stored(data)[-1][2].next_offset == batch.base_offset


def damage_a_transaction(data):
    """Damage the second batch of the first transaction, and return that batch's offset."""
    path, position, batch = stored(data)[3]
    flip(path, position + 70)
    return batch.base_offset


def test_a_replica_that_cannot_lead_is_fully_repaired(data, run):
    add_replica(data, leader=2, isr=[2])
    offset = damage_a_transaction(data)
    assert run("repair", data)[0] == 0
    assert stored(data)[-1][2].next_offset == offset


@pytest.mark.parametrize("named", ["", "t-0"])
def test_no_marker_is_written_without_the_metadata(data, run, named):
    add_replica(data)
    other = data.with_name("other")
    other.mkdir()
    (data / "__cluster_metadata-0").rename(other / "__cluster_metadata-0")
    meta_properties.write(RealDisk(), str(other / meta_properties.FILE), MetaProperties("cluster", NODE_ID, TOPIC_ID))
    offset = damage_a_transaction(data)
    before = [path.read_bytes() for path in logs(data)]
    status, rows = run("repair", data / named)
    assert status == 1 and any("metadata log" in row.get("message", "") for row in rows)
    assert [path.read_bytes() for path in logs(data)] == before
    run("repair", data / named, other)
    assert stored(data)[-1][2].next_offset == offset


def test_an_interrupted_repair_leaves_no_gap_in_a_replica(data, run, monkeypatch):
    add_replica(data)
    offset = damage_a_transaction(data)
    rename, second = RealDisk.rename, str(logs(data)[1])

    def fail_at_second_segment(disk, source, target):
        if source == second:
            raise OSError("interrupted")
        rename(disk, source, target)

    with monkeypatch.context() as patch:
        patch.setattr(RealDisk, "rename", fail_at_second_segment)
        assert run("repair", data)[0] == 2
    run("repair", data)
    assert stored(data)[-1][2].next_offset == offset


def test_a_replica_keeps_a_gap_that_has_lost_a_marker(data, run):
    add_replica(data)
    path, position, _ = marker(data, is_abort=False)
    path.write_bytes(path.read_bytes()[:position])
    checkpoint.write_offsets(RealDisk(), str(data / checkpoint.CLEANER_OFFSET), {("t", 0): 1})
    assert run("repair", data)[0] == 1
    assert path.stat().st_size == position


def test_a_guessed_abort_in_a_replica_names_the_other_replicas(data, run):
    add_replica(data)
    zero(*marker(data, is_abort=False))
    status, rows = run("repair", DROP, data)
    assert status == 1 and any("other replicas keep the real outcome" in row.get("message", "") for row in rows)


@pytest.mark.parametrize("has_later_batch", [False, True])
def test_a_torn_metadata_segment_is_cut_only_if_no_batch_follows(data, run, has_later_batch):
    first = data / "__cluster_metadata-0" / f"{0:020}.log"
    whole = first.read_bytes()
    change = PartitionChangeRecord(partition_id=0, topic_id=TOPIC_ID, isr=[NODE_ID])
    torn, later = (data_batch([change], 30, base_offset=n, leader_epoch=1, timestamp_ms=TIME) for n in (4, 5))
    first.write_bytes(whole + torn[:-5])
    first.with_stem(f"{5:020}").write_bytes(later if has_later_batch else b"")
    assert run("repair", data)[0] == has_later_batch
    assert (first.read_bytes() == whole) != has_later_batch


def test_a_hole_without_room_for_all_markers_is_left(tmp_path, run):
    rows = [Record(0, TIME, b"k", b"v")]
    opened = [build_batch(rows, producer_id=n, producer_epoch=0, base_sequence=0, transactional=True) for n in (1, 2)]
    parts = [*opened, bytes(78), build_marker(1, 0, TIME, 1, 0), build_marker(1, 0, TIME, 2, 0)]
    damaged = b"".join(offset.to_bytes(8) + part[8:] for offset, part in enumerate(parts))
    path = tmp_path / "t-0" / f"{0:020}.log"
    path.parent.mkdir()
    path.write_bytes(damaged)
    assert run("repair", DROP, path.parent)[0] == 1
    assert path.read_bytes() == damaged
    run("repair", path.parent)
    assert outcomes(tmp_path) == {0: "aborted", 1: "aborted"}


def lose_second_segment(data):
    _, second, third = logs(data)
    for path in second.parent.glob(f"{second.stem}.*"):
        path.unlink()
    return int(second.stem), int(third.stem) - 1


@pytest.mark.parametrize("named", ["", "t-0"])
def test_a_lost_segment_is_found_and_named(data, run, named):
    offsets = lose_second_segment(data)
    status, rows = run("verify", data / named)
    assert (status, [(row["code"], row["offset"]) for row in rows if row.get("severity") == "error"]) == (
        1,
        [("missing_offsets", offsets[0])],
    )
    assert offsets in lost(run("repair", data / named)[1])
    assert run("verify", "--deep", data)[0] == 0


def test_a_replica_keeps_its_gap_unless_asked(data, run):
    add_replica(data)
    lose_second_segment(data)
    assert run("repair", data)[1][-1]["left"] == 1
    assert run("repair", DROP, data)[1][-1]["left"] == 0


def test_a_gap_is_no_error_after_compaction(data, run):
    _, last = lose_second_segment(data)
    checkpoint.write_offsets(RealDisk(), str(data / checkpoint.CLEANER_OFFSET), {("t", 0): last + 1})
    assert run("verify", data)[0] == 0


def test_damage_that_has_no_readable_record_truncates_nothing(data, run):
    first, second, _ = logs(data)
    everything = stored(data)
    checkpoint.write_offsets(RealDisk(), str(data / checkpoint.LOG_START_OFFSET), {("t", 0): 3})
    flip(first, 70)
    second.write_bytes(second.read_bytes() + b"junk" * 10)
    status, rows = run("repair", data)
    assert (status, lost(rows)) == (0, [])
    assert [batch for _, _, batch in stored(data)] == [batch for _, _, batch in everything[1:]]


def start_of(data):
    return checkpoint.read_offsets(RealDisk(), str(data / checkpoint.LOG_START_OFFSET)).get(("t", 0))


def test_deleted_records_stay_deleted_if_the_log_loses_its_end(data, run):
    start = stored(data)[-1][2].base_offset
    checkpoint.write_offsets(RealDisk(), str(data / checkpoint.LOG_START_OFFSET), {("t", 0): start})
    logs(data)[-1].unlink()
    assert run("repair", data)[0] == 0
    assert (start_of(data), stored(data)) == (start, [])


@pytest.mark.parametrize(("entry", "start"), [("0 3", 3), ("0 0", None), ("7 3", None)])
def test_the_leader_epochs_show_a_lost_start_offset(data: Path, run, entry, start):
    (data / "t-0" / "leader-epoch-checkpoint").write_text(f"0\n1\n{entry}\n")
    (data / checkpoint.LOG_START_OFFSET).unlink()
    assert run("repair", data)[0] == 0
    assert start_of(data) == start


def test_the_repair_of_a_partition_lowers_its_checkpoints(data, run):
    flip(logs(data)[1], 70)
    assert run("repair", data / "t-0")[0] == 0
    assert run("verify", data)[0] == 0


def test_the_prediction_for_a_partition_uses_its_data_directory(data, run):
    flip(logs(data)[1], 70)
    predictions = [[row["recovery"] for row in run("verify", path)[1][:-1]] for path in (data, data / "t-0")]
    assert predictions[0] == predictions[1] and predictions[0][0].startswith("none")


@pytest.mark.parametrize("number", [0, 3])
def test_a_wrong_leader_epoch_does_not_spread(data, run, number):
    before = stored(data)
    path, position, _ = before[number]
    flip(path, position + 13)
    zero(*before[4])  # a marker
    run("repair", DROP, data)
    assert [each[2].partition_leader_epoch for each in stored(data)] == [
        each[2].partition_leader_epoch for each in before
    ]
