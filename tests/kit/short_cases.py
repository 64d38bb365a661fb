"""The differential cases that wait for no timer and need no special broker."""

from fnmatch import fnmatchcase

from compat.kit.differential.cases import SPECIAL, all_cases

WAITING = (
    "sessions.*", "waiting_fetches.*", "share_delivery.*", "mutation_quota.*", "odd_frames.sizes", "odd_frames.headers",
    "odd_frames.bodies", "scenarios.a_member_falls_silent", "share_fetch.odd_acknowledgements",
    "dead_letters.topics_without_dead_letters", "live_configs.*", "random_requests.Metadata",
    "random_requests.DescribeLogDirs", "streams_groups.delays", "streams_groups.refused_topics",
    "streams_groups.wrong_partition_counts", "streams_groups.topologies", "configs.incremental_broker",
)  # fmt: skip
"""Cases that wait for timers or take long, besides those with special brokers."""
SHORT_CASES = [name for name in all_cases() if name not in SPECIAL and not any(fnmatchcase(name, w) for w in WAITING)]
