"""Dumps a file of any kind, by dispatching to the reader for that kind."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from klamm.log.disk.memory_disk import MemoryDisk
from klamm.log.segment.segment_file import LOG_SUFFIX
from klamm.log.tools.dump import data_files
from klamm.log.tools.dump.data_files import DataFile
from klamm.log.tools.dump.facts import DumpOptions, Fact, Facts
from klamm.log.tools.dump.index_facts import index_facts, txn_index_facts
from klamm.log.tools.dump.segment_facts import segment_facts
from klamm.log.tools.dump.state_facts import state_facts

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk


def dump(disk: Disk, file: DataFile, options: DumpOptions) -> Facts:
    """Yield the facts (JSON objects) for one file: first a `file` fact, and then the facts for its content.

    Raises OSError.
    """
    if file.is_unwritten:
        disk = MemoryDisk()
        disk.make_directory(file.path.rpartition("/")[0])
        for path in (file.path, file.stem + LOG_SUFFIX):  # an index is compared with its segment
            disk.write_atomic(path, b"")
    start: Fact = {"fact": "file", "file": file.path, "kind": file.kind, "size": disk.size(file.path)}
    if file.pending is not None:
        start["pending"] = file.pending
    yield start
    yield from _BY_KIND.get(file.kind, state_facts)(disk, file, options)


_BY_KIND: Final[dict[str, Callable[[Disk, DataFile, DumpOptions], Facts]]] = {
    data_files.LOG: segment_facts,
    data_files.METADATA_SNAPSHOT: segment_facts,
    data_files.OFFSET_INDEX: index_facts,
    data_files.TIME_INDEX: index_facts,
    data_files.TXN_INDEX: txn_index_facts,
}
