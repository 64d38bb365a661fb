"""Documentation of the quota keys, one sentence each.

Imported only when documentation is requested.
"""

from __future__ import annotations

from typing import Final

QUOTA_DOCS: Final[dict[str, str]] = {
    "SCRAM-SHA-256": "Credential of the user for SCRAM-SHA-256.",
    "SCRAM-SHA-512": "Credential of the user for SCRAM-SHA-512.",
    "connection_creation_rate": "Maximum number of new connections per second from this address.",
    "consumer_byte_rate": "Maximum bytes per second that consumers fetch from a broker.",
    "controller_mutation_rate": "Maximum number of partitions created or deleted per second.",
    "follower.replication.throttled.rate": "Maximum bytes per second that this broker receives for throttled replicas.",
    "leader.replication.throttled.rate": "Maximum bytes per second that this broker sends for throttled replicas.",
    "producer_byte_rate": "Maximum bytes per second that producers send to a broker.",
    "replica.alter.log.dirs.io.max.bytes.per.second": "Maximum bytes per second for moves between log directories.",
    "request_percentage": (
        "Maximum share of the time for requests, in percent. In klamm, 100 is all the time of the event loop."
    ),
}
