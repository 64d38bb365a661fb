"""klamm's optional C extension, which `hatch_build.py` compiles if a compiler is available.

Everything in it has a Python equivalent, and tests compare the two. Each C file names its Python counterpart, and a
comment "C twin" marks the Python functions that the C code mirrors: change both together. Begin with `record_walk.c`.
Set KLAMM_PURE_PYTHON=1 to disable the extension.

| File | What it does | Called by |
| --- | --- | --- |
| `produce.c` | Serves all Produce requests of one read. | `server/network/produce_shortcut.py` |
| `append.c` | Appends a leader's batch or commit marker. | `produce.c`, `server/replication/partition.py` |
| `follower.c` | Appends the batches that a follower has fetched. | `server/replication/fetched_partition.py` |
| `producers.c` | Checks and updates sequence numbers and transactions. | `append.c`, `follower.c` |
| `fetch.c` | Reads up to 60 KB for a reader that has caught up. | `server/handlers/fetch.py`, `server/fetching/` |
| `request_log.c` | Records requests and responses. | `server/network/request_log.py`, `produce.c` |
| `record_walk.c`, `crc32c.c` | Check records and checksums. | `kproto/` |
| `record_decoding.c`, `record_encoding.c` | Convert between bytes and `Record` tuples. | `kproto/record_encoding.py` |
| `record_search.c` | Finds the records that may contain a word. | `kproto/record_search.py` |
| `murmur2.c` | Hashes a key, to choose its partition. | `client/murmur2.py` |
| `record_compaction.c` | Reads a batch's keys, and copies its kept records. | `kproto/record_compaction.py` |
| `offset_table.c` | Stores and looks up a batch's keys for compaction. | `log/cleaner/offset_table.py` |

The C code declines all errors, abort markers, a producer's first batch in a partition, segment rolls, required syncs,
and requests to which a quota, fault rule or observer applies. Fetch sessions and waiting stay in Python. Produce calls
back into Python for ACLs, decompression, the wait for followers, and the coordinator's confirmation of a transaction's
partitions. That confirmation is the one effect that can precede a decline, and Python repeats it without a further
effect.

Real files and plaintext sockets are used through their descriptors. Everything else is used through its Python methods,
so that the simulations can replace it.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Final

FORM: Final = 22
"""The version of the C extension. A build with a different version is ignored.

Increase it here and in `module.c` whenever the C code changes.
"""


def _is_usable() -> bool:
    if os.environ.get("KLAMM_PURE_PYTHON"):
        return False
    try:
        from klamm.native import _native
    except ImportError:
        return False
    return _native.FORM == FORM


IS_ON: Final = _is_usable()
"""Whether the C extension is available and enabled. If so, the extension module is `klamm.native.c`."""
if TYPE_CHECKING or IS_ON:
    from klamm.native import _native

    c = _native
