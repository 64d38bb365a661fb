"""The documentation of topic, group, client metrics and quota settings."""

from __future__ import annotations

from typing import Final

from klamm.server.config.manual.row import live, no_effect, table

TOPIC_ROWS: Final = table(
    live({
        "cleanup.policy": "How old segments are cleaned: delete, compact, or both; empty keeps all records.",
        "compression.gzip.level":
            "Gzip level if compression.type is gzip: 1 is the fastest, 9 the smallest, -1 the library's default.",
        "compression.lz4.level": "LZ4 level if compression.type is lz4.",
        "compression.type":
            "How the broker stores batches: with one codec, uncompressed, or as the producer sent them.",
        "compression.zstd.level": "Zstd level if compression.type is zstd.",
        "delete.retention.ms": "How long the tombstones of a compacted topic remain readable.",
        "errors.deadletterqueue.group.enable": "Whether share groups can use this topic as their dead-letter topic.",
        "file.delete.delay.ms": "Delay between marking a segment as deleted and deleting its files.",
        "flush.messages":
            "Number of records after which a partition is synced to disk; replication usually makes this unnecessary.",
        "flush.ms": "Maximum time before records are synced to disk; replication usually makes this unnecessary.",
        "follower.replication.throttled.replicas":
            "Replicas throttled on the receiving side, as partition:broker pairs, or * for all.",
        "index.interval.bytes": "Number of log bytes between two offset index entries.",
        "internal.segment.bytes": "Segment size without the lower limit of segment.bytes; for tests.",
        "leader.replication.throttled.replicas":
            "Replicas throttled on the sending side, as partition:broker pairs, or * for all.",
        "max.compaction.lag.ms": "Maximum time before a record becomes eligible for compaction.",
        "max.decompressed.message.bytes": "Maximum size of a record after decompression.",
        "max.message.bytes": "Maximum size of a record batch, after compression.",
        "message.timestamp.after.max.ms":
            "Maximum time that a record's timestamp can be ahead of the broker's clock. Applies only to CreateTime.",
        "message.timestamp.before.max.ms":
            "Maximum time that a record's timestamp can be behind the broker's clock. Applies only to CreateTime.",
        "message.timestamp.type": "Whether timestamps are the producer's (CreateTime) or the broker's (LogAppendTime).",
        "min.cleanable.dirty.ratio": "Minimum uncompacted fraction of the log before it is compacted.",
        "min.compaction.lag.ms": "Minimum time before a record may be compacted.",
        "min.insync.replicas": "Minimum number of in-sync replicas for writes with acks=all.",
        "preallocate": "Whether the files of new segments are preallocated.",
        "retention.bytes": "Maximum size of a partition; beyond it the oldest segments are deleted. -1 means no limit.",
        "retention.ms": "Age at which segments are deleted; -1 means never.",
        "segment.bytes": "Maximum size of a segment.",
        "segment.index.bytes": "Maximum size of an offset index.",
        "segment.jitter.ms": "Maximum random reduction of segment.ms, so that segments do not roll at the same time.",
        "segment.ms": "Age at which a new segment is started, even if the current one is not full.",
        "unclean.leader.election.enable":
            "Whether a replica that is not in sync can become the leader if there is no other. Records can be lost.",
    }),
    no_effect("tiered storage is not available, so all records stay in the log directories", {
        "local.retention.bytes":
            "Bytes of a tiered partition kept on local disk; -2 means the value of retention.bytes.",
        "local.retention.ms": "How long segments of a tiered partition are kept on local disk; -2 means retention.ms.",
        "remote.copy.lag.bytes": "Size of the newest records that stay local only; -1 means the local retention.",
        "remote.copy.lag.ms": "Minimum age of records in remote storage; -1 means the local retention.",
        "remote.log.copy.disable":
            "Whether a tiered topic stops copying to remote storage and only reads what is there.",
        "remote.log.delete.on.disable": "Whether turning remote.storage.enable off deletes what is in remote storage.",
        "remote.storage.enable": "Whether old segments of this topic move to remote storage.",
    }),
)  # fmt: skip

GROUP_ROWS: Final = table(
    live({
        "consumer.assignment.interval.ms": "Minimum time between two assignments of this consumer group.",
        "consumer.heartbeat.interval.ms": "Heartbeat interval for members of this consumer group.",
        "consumer.session.timeout.ms": "This consumer group removes a member after this time without a heartbeat.",
        "errors.deadletterqueue.copy.record.enable":
            "Whether the failed record's key and value are copied to the dead-letter topic.",
        "errors.deadletterqueue.topic.name":
            "Topic for records that this share group could not process; empty for none.",
        "share.assignment.interval.ms": "Minimum time between two assignments of this share group.",
        "share.auto.offset.reset":
            "Where a share group starts on a new partition: latest, earliest, or a duration such as by_duration:PT1H.",
        "share.delivery.count.limit": "Maximum number of deliveries of a record before it is archived.",
        "share.heartbeat.interval.ms": "Heartbeat interval for members of this share group.",
        "share.isolation.level": "Whether this share group also gets records of open and aborted transactions.",
        "share.partition.max.record.locks": "Maximum number of locked records of this share group per partition.",
        "share.record.lock.duration.ms": "How long a record is locked for a consumer of this share group.",
        "share.renew.acknowledge.enable": "Whether consumers of this share group can renew the lock of a record.",
        "share.session.timeout.ms": "This share group removes a member after this time without a heartbeat.",
        "streams.acceptable.recovery.lag": "Maximum lag of a task that counts as caught up, in records.",
        "streams.assignment.interval.ms": "Minimum time between two assignments of this streams group.",
        "streams.heartbeat.interval.ms": "Heartbeat interval for members of this streams group.",
        "streams.initial.rebalance.delay.ms":
            "How long the first rebalance of this streams group waits for more members.",
        "streams.num.standby.replicas": "Number of standby replicas per stateful task in this streams group.",
        "streams.rack.aware.assignment.tags": "Client tags used to spread this streams group's standby tasks.",
        "streams.session.timeout.ms": "This streams group removes a member after this time without a heartbeat.",
        "streams.task.offset.interval.ms": "How often members of this streams group report task offsets.",
    }),
    no_effect("the group coordinator computes assignments synchronously", {
        "consumer.assignor.offload.enable":
            "Whether assignments of this consumer group are computed in the background.",
        "share.assignor.offload.enable": "Whether assignments of this share group are computed in the background.",
        "streams.assignor.offload.enable": "Whether assignments of this streams group are computed in the background.",
    }),
    no_effect("sticky is the only assignor", {
        "streams.assignor.name": "Assignor of this streams group.",
    }),
    no_effect("tasks are not warmed up before they move, as in Kafka 4.4", {
        "streams.num.warmup.replicas": "Maximum number of tasks of this streams group that warm up at the same time.",
    }),
)  # fmt: skip

CLIENT_METRICS_ROWS: Final = table(
    no_effect("client metrics are not collected", {
        "interval.ms": "Interval at which matching clients push their metrics.",
        "match": "Selects clients by selector=pattern entries, which must all match; empty means all clients.",
        "metrics": "Name prefixes of the metrics to push; empty means none, * all.",
    }),
)  # fmt: skip

BROKER_QUOTA_ROWS: Final = table(
    live({
        "follower.replication.throttled.rate":
            "Maximum bytes per second that this broker receives for throttled replicas.",
        "leader.replication.throttled.rate": "Maximum bytes per second that this broker sends for throttled replicas.",
        "replica.alter.log.dirs.io.max.bytes.per.second": "Maximum bytes per second for moves between log directories.",
    }),
)  # fmt: skip

CLIENT_QUOTA_ROWS: Final = table(
    live({
        "connection_creation_rate": "Maximum number of new connections per second from this address.",
        "consumer_byte_rate": "Maximum bytes per second that consumers fetch from a broker.",
        "controller_mutation_rate": "Maximum number of partitions created or deleted per second.",
        "producer_byte_rate": "Maximum bytes per second that producers send to a broker.",
        "request_percentage":
            "Maximum percentage of request-handling time. In klamm, 100 means the whole event loop.",
    }),
    no_effect(
        "credentials are set with AlterUserScramCredentials, as in Kafka; `kafka-configs --alter` uses that API",
        {
        "SCRAM-SHA-256": "Credential of the user for SCRAM-SHA-256.",
        "SCRAM-SHA-512": "Credential of the user for SCRAM-SHA-512.",
    }),
)  # fmt: skip
