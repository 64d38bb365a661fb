"""Records the directory of an earlier klamm release that was killed after a long history.

    python -m compat.storage.shared_directory.recorded_history klamm-NAME DIR     # DIR is a checkout of klamm

Such a directory has what a node writes to shorten its next startup: resume points, compacted internal topics and early
metadata snapshots. `tests/data/directories/history/NAME.tar.xz` has the directory `data` and that release's responses.
"""

from __future__ import annotations

import argparse
import tempfile
from pathlib import Path
from typing import Final

from compat.bench import histories, share_history
from compat.harness.connection import OF_GROUP, OF_TRANSACTION, Connection
from compat.harness.waiting import wait_until
from compat.storage.directory import Running, SharedDirectory
from compat.storage.reading import PREFIX, Reading, read_all
from compat.storage.shared_directory.recorded import RECORDED, lasting, pack
from klamm.kproto.messages.describe_share_group_offsets import DescribeShareGroupOffsetsRequest
from klamm.kproto.messages.describe_transactions import DescribeTransactionsRequest

HISTORIES: Final = RECORDED / "history"
_SIZES: Final = {"offsets": 10_000, "transactions": 1500, "batches": 4000, "topics": 1500, "shares": 20_000}
"""Each history is just long enough for klamm to prepare its log for the next startup."""
_SETTINGS: Final = {"log.segment.delete.delay.ms": "0"}


def start(place: SharedDirectory) -> Running:
    return place.start("klamm", **_SETTINGS)


def read(bootstrap: str) -> Reading:
    """Read the clients' data. The internal topics are left out, because compaction goes on."""
    facts = read_all(bootstrap, (histories.NAME,))
    reading = {key: value for key, value in facts.items() if not key.endswith(PREFIX)}
    with Connection(bootstrap) as connection:
        groups = [{"group_id": share_history.NAME, "topics": None}]
        shared = connection.coordinated(
            OF_GROUP, share_history.NAME, DescribeShareGroupOffsetsRequest, 0, groups=groups
        )
        described = connection.coordinated(
            OF_TRANSACTION, histories.NAME, DescribeTransactionsRequest, 0, transactional_ids=[histories.NAME]
        )
    rows = shared.groups[0].topics[0].partitions
    reading["share offsets"] = sorted((row.partition_index, row.start_offset) for row in rows)
    (state,) = described.transaction_states
    reading["transaction"] = (state.transaction_state, state.producer_id, state.producer_epoch)
    return lasting(reading)


def missing_preparations(data_dir: Path) -> list[str]:
    """Return what the directory lacks of the files that shorten a startup."""
    missing = []
    # A resume point is a producer snapshot inside a segment.
    snapshots = (data_dir / f"{histories.NAME}-0").glob("*.snapshot")
    if all(snapshot.with_suffix(".log").exists() for snapshot in snapshots):
        missing.append("a resume point")
    if not any(data_dir.glob("__cluster_metadata-0/*[1-9]*-*.checkpoint")):
        missing.append("a metadata snapshot")
    cleaner_checkpoint = data_dir / "cleaner-offset-checkpoint"
    compacted = cleaner_checkpoint.read_text() if cleaner_checkpoint.exists() else ""
    topics = ("__consumer_offsets", "__transaction_state")
    missing += [f"a compaction of {topic}" for topic in topics if topic not in compacted]
    return missing


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("name", help="of the recording")
    parser.add_argument("checkout", type=Path, metavar="DIR")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="recorded-") as directory:
        place = SharedDirectory(Path(directory))
        place.klamm = options.checkout.resolve()
        broker = start(place)
        try:
            histories.prepare(place.bootstrap)
            for name, size in _SIZES.items():
                histories.HISTORIES[name].write(place.bootstrap, size)
            wait_until(
                lambda: not missing_preparations(place.data_dir),
                lambda: ", ".join(missing_preparations(place.data_dir)),
            )
            histories.use(place.bootstrap)  # leaves records after the resume point
            reading = read(place.bootstrap)
        finally:
            broker.kill()
        pack(place, reading, HISTORIES / f"{options.name}.tar.xz")


if __name__ == "__main__":
    main()
