from klamm.kproto.record_walk import Walked
from klamm.kproto.schema import RecordBytes

FORM: int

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
