from klamm.kproto.record_walk import Walked
from klamm.kproto.schema import RecordBytes

FORM: int
HAS_FAST_CRC32C: int

def crc32c(data: RecordBytes, value: int = 0, /) -> int: ...
def serve_produce(shortcut: object, data: memoryview, size: int, out: list[RecordBytes], /) -> int:
    """Serve the first frames of `data[:size]`, and send their responses or add them to `out`, which is empty.

    Returns where the other frames begin; -1 if nothing is left to serve, send or wake.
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
