from mmap import mmap
from typing import TypeVar

from klamm.kproto.record_encoding import Record, RecordBases
from klamm.kproto.record_walk import Walked
from klamm.kproto.schema import RecordBytes

_Appended = TypeVar("_Appended")

FORM: int
HAS_FAST_CRC32C: int

def crc32c(data: RecordBytes, value: int = 0, /) -> int: ...
def append(
    partition: object,
    batch: memoryview,
    now_ms: int,
    is_client: bool,
    real_file: type,
    open_small: object,
    appended: type[_Appended],
    /,
) -> _Appended | None:
    """Append a client's or a coordinator's batch to a `Partition`. Returns None to decline."""

def append_fetched(log: object, batches: RecordBytes, leader_epoch: int, real_file: type, /) -> bool:
    """Append a leader's batches to a follower's `PartitionLog`. Returns False to decline."""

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

    Returns the position of the first unserved frame, or -1 if nothing is left to serve, send or wake. The served
    requests are recorded in `shortcut.log`, unless that is None. If the first request must wait for followers, no
    other one is served, and its response goes to `shortcut.wait`.
    """

def log_requests(log: object, frames: list[memoryview], /) -> None:
    """Record the requests of a socket read, or pass them to `log.add_requests`."""

def log_response(log: object, data: RecordBytes, /) -> None:
    """Record a response, or pass it to `log.add_response`. `log.waiting` must not be empty."""

def produce_outline(frame: memoryview, /) -> tuple[bytes, bytes] | None:
    """Return the outline of a Produce request, or None to decline."""

def batch_headers(records: RecordBytes, count_max: int, /) -> tuple[bytes, bytes]:
    """Return an outline that keeps only the headers of the first batches."""

def decode_records(
    data: bytes, position: int, count: int, size_bytes: int, bases: RecordBases, record_class: type[Record], /
) -> tuple[list[Record], int]: ...
def encode_records(rows: list[Record], base_offset: int, base_timestamp: int, /) -> bytes | None:
    """Return the encoded records, or None to decline."""

def find_candidates(records: list[Record], words: tuple[bytes, ...], /) -> list[int]: ...
def murmur2(data: bytes, /) -> int: ...
def scan_keys(data: bytes, count: int, base_offset: int, /) -> tuple[list[int], list[bytes | None], list[bool]]: ...
def copy_records(
    data: bytes, is_kept: list[bool], base_timestamp: int, log_append_time: int | None, delete_horizon_ms: int | None, /
) -> tuple[bytes, int, int]: ...
def put_offsets(entries: mmap, keys: list[bytes | None], offsets: list[int], /) -> int: ...
def get_offsets(entries: mmap, keys: list[bytes | None], /) -> list[int]: ...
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
