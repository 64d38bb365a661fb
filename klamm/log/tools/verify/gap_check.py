"""Tells lost segments from the gaps that compaction leaves between segments.

Nothing else makes such a gap: retention and DeleteRecords remove a log's beginning, truncation removes its end, and the
`gap` of `produce` is an empty batch.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.log.partition.partition_log import GAP_OFFSETS_MAX
from klamm.log.tools.verify.findings import ERROR, INFO, Finding, Hole, Report, offsets_text

if TYPE_CHECKING:
    from klamm.log.tools.verify.partition_check import PartitionChecked


def check_gaps(directory: str, checked: PartitionChecked, may_compact: bool, report: Report) -> None:
    """Report the gaps that compaction does not explain, and add the lost ones to `checked.lost_gaps`.

    `may_compact` is False only if the metadata has the topic, and its settings do not ask for compaction.
    """
    settings = checked.settings
    for hole in checked.holes:
        if hole.damages or not hole.is_before_segment or hole.end_offset <= checked.start_offset:
            continue
        if settings.is_running and hole.end_offset > settings.recovery_point:
            continue  # the broker may still be writing the end of the sealed segment
        message = f"no segment has {offsets_text(hole.first_offset, hole.end_offset - 1)}"
        evidence = _evidence_of_loss(hole, checked, may_compact)
        if evidence is not None:
            recovery = "consumers skip these offsets, unless this replica fetches them again from its leader"
            report(Finding(ERROR, "missing_offsets", directory, f"{message}, {evidence}", recovery, hole.first_offset))
            checked.lost_gaps.append(hole)
        elif hole.end_offset > settings.cleaned_offset:
            message += ", which is normal only after compaction or a repair"
            report(Finding(INFO, "offset_gap", directory, message, "consumers skip these offsets", hole.first_offset))


def _evidence_of_loss(hole: Hole, checked: PartitionChecked, may_compact: bool) -> str | None:
    if hole.end_offset - hole.first_offset > GAP_OFFSETS_MAX:
        return None  # a follower starts a new segment after such a gap in its leader's log
    if any(hole.first_offset <= offset < hole.end_offset for offset in checked.orphan_offsets):
        return "but there is an index for them"
    # The topic's settings are not enough: they may have changed, and a broker's default is not in the metadata.
    if may_compact or checked.settings.cleaned_offset or checked.is_sparse:
        return None
    if hole.path in checked.repaired_segments:
        return None  # a repaired log can have a gap where the repair has dropped the end of a segment
    return "and nothing shows that the log was compacted"
