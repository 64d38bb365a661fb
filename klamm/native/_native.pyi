from klamm.kproto.record_walk import Walked
from klamm.kproto.schema import RecordBytes

FORM: int
HAS_FAST_CRC32C: int

def crc32c(data: RecordBytes, value: int = 0, /) -> int: ...
def append_own(partition: object, batch: bytearray, real_file: type, /) -> tuple[int, int] | None:
    """Append a coordinator's batch to a `Partition`. Returns its first and last offset, or None to decline."""

def fetch_small(
    fetch: object,
    partitions: object,
    version: int,
    isolation_level: int,
    max_bytes: int,
    may_wait: bool,
    real_file: type,
    /,
) -> bytes | None:
    """Serve a fetch. Returns the encoded response, b"" if it `may_wait` and has no records, or None to decline."""

def serve_produce(shortcut: object, data: memoryview, size: int, out: list[RecordBytes], /) -> int:
    """Serve the first frames of `data[:size]`, and send their responses or add them to `out`, which is empty.

    Returns the position of the first unserved frame, or -1 if nothing is left to serve, send or wake.
    """

def walk(
    data: RecordBytes,
    position: int,
    index: int,
    count: int,
    base_timestamp: int,
    earliest: int,
    latest: int,
    needs_keys: bool,
    has_exact_lengths: bool,
    length_max: int = ...,
    /,
) -> Walked: ...
