"""docs/internals/recovery.md, made from the table of reasons by `python -m compat.damage.page`."""

from __future__ import annotations

import textwrap
from pathlib import Path

from compat.storage.damage.reasons import NODE_REASONS, REASONS

PAGE = Path(__file__).resolve().parents[3] / "docs" / "internals" / "recovery.md"
_WIDTH = 110
_HEAD = """\
# How a log starts, and what damage does to it

Made by `python -m compat.damage.page` from `compat/storage/damage/reasons.py`; do not edit by hand.

## What a start does

| last stop | recovery |
| --- | --- |
| clean (`.kafka_cleanshutdown` exists) | the files are used as they are |
| any other | the log is read again from the segment with its recovery point |

Recovery checks that every batch is complete, that its CRC is valid, and that its offsets are above the previous
ones. The log ends before the first batch that fails: the file is truncated there, and later segments are removed.
Recovery also rebuilds indexes, aborted transactions, leader epochs and producer state from the batches.

- A segment with offsets that the previous one has too is removed, with all later ones. A power cut can bring back
  such a segment after an interrupted truncation. klamm prevents that: it syncs the directory after a recovery.
- A segment whose batches are too far from its base offset is split (KAFKA-6264).
- A segment that begins below its own name is a file with a wrong name. The directory goes offline and nothing is
  truncated; Kafka ends.

## How this is tested

`python -m compat.damage` damages hundreds of copies of a log written by Kafka. Kafka's own classes, klamm, a
Kafka broker and a klamm broker recover each copy. The results must be equal: the bytes of the log, index entries,
producers, epochs, aborted transactions, offsets, and the responses to a consumer. klamm's result is also checked
on its own: every batch with a valid CRC is one that was written, every index entry points to its batch, and the
responses match the files.

Neither server can detect this damage:

- a flipped bit in a part of the log that is not read again (the consumer's CRC check finds it)
- an offset that a flipped bit has raised, but not above the next one. The CRC does not cover it, and it looks like
  a gap after compaction
- a changed leader epoch, which the CRC does not cover either
- a complete entry missing from a transaction index that is not read again

The following sections are all differences between klamm and Kafka, with their reasons.
"""


def page() -> str:
    """The text of the page."""
    parts = [_HEAD]
    for number, reason in enumerate(REASONS, 1):
        parts.append(f"## {number}. {reason.name[0].upper()}{reason.name[1:]}\n")
        rows = (("When", reason.when), ("Kafka", reason.kafka), ("klamm", reason.klamm), ("Why", reason.why))
        parts += [_wrapped(f"- {name}: {text}.") for name, text in rows]
        parts.append("")
    parts.append("## The files of a node\n")
    for name, text in sorted(NODE_REASONS.items()):
        parts.append(_wrapped(f"- {name}: {text}."))
    return "\n".join(parts).rstrip("\n") + "\n"


def _wrapped(text: str) -> str:
    return textwrap.fill(text, _WIDTH, subsequent_indent="  ", break_long_words=False, break_on_hyphens=False)


if __name__ == "__main__":
    PAGE.write_text(page())
