"""The documentation of broker and controller settings. TLS, SASL and ACL settings are in `security.py`."""

from __future__ import annotations

from typing import Final

from klamm.server.config.manual.row import at_start, harmless, live, no_effect, table

BROKER_ROWS: Final = table(
    live({
        "compression.gzip.level":
            "Gzip level for broker-side compression: 1 is the fastest, 9 the smallest, and -1 the default.",
        "compression.lz4.level": "LZ4 level for broker-side compression.",
        "compression.type":
            "Default topic compression: a codec name, uncompressed, or producer to keep the producer's codec.",
        "compression.zstd.level": "Zstd level for broker-side compression.",
        "cordoned.log.dirs": "Log directories that get no new partitions; * means all.",
        "errors.deadletterqueue.auto.create.topics.enable": "Whether dead-letter topics are created when needed.",
        "errors.deadletterqueue.topic.name.prefix": "Required prefix of dead-letter topic names.",
        "group.consumer.assignment.interval.ms": "Minimum time between two assignments of a consumer group.",
        "group.share.assignment.interval.ms": "Minimum time between two assignments of a share group.",
        "group.streams.assignment.interval.ms": "Minimum time between two assignments of a streams group.",
        "listeners":
            "Addresses on which this node listens, as NAME://host:port entries; an empty host means all interfaces.",
        "log.cleaner.backoff.ms": "How long the cleaner sleeps when no log needs compaction.",
        "log.cleaner.dedupe.buffer.size": "Memory for deduplication maps, shared by all cleaner threads.",
        "log.cleaner.delete.retention.ms": "How long the tombstones of compacted topics remain readable.",
        "log.cleaner.io.buffer.load.factor": "Maximum load factor of a deduplication map.",
        "log.cleaner.io.buffer.size": "Memory for the cleaners' read and write buffers, shared by all threads.",
        "log.cleaner.io.max.bytes.per.second": "Maximum bytes per second that all cleaners together read and write.",
        "log.cleaner.max.compaction.lag.ms": "Maximum time before a record becomes eligible for compaction.",
        "log.cleaner.min.cleanable.ratio": "Minimum uncompacted fraction of a log before it is compacted.",
        "log.cleaner.min.compaction.lag.ms": "Minimum time before a record may be compacted.",
        "log.cleaner.threads": "Number of threads that compact logs.",
        "log.cleanup.policy": "How old segments are cleaned: delete, compact, or both; empty keeps all records.",
        "log.flush.interval.messages": "Number of records after which a partition is synced to disk.",
        "log.flush.interval.ms":
            "Maximum time before records are synced to disk; the default is log.flush.scheduler.interval.ms.",
        "log.index.interval.bytes": "Number of log bytes between two offset index entries.",
        "log.index.size.max.bytes": "Maximum size of an offset index.",
        "log.message.timestamp.after.max.ms":
            "Maximum time that a record's timestamp can be ahead of the broker's clock.",
        "log.message.timestamp.before.max.ms":
            "Maximum time that a record's timestamp can be behind the broker's clock.",
        "log.message.timestamp.type":
            "Whether record timestamps are the producer's (CreateTime) or the broker's (LogAppendTime).",
        "log.preallocate": "Whether the files of new segments are preallocated.",
        "log.retention.bytes":
            "Maximum size of a partition; beyond it the oldest segments are deleted. -1 means no limit.",
        "log.retention.ms": "Age at which segments are deleted; -1 means never. The default is log.retention.minutes.",
        "log.roll.jitter.ms":
            "Maximum random reduction of the roll time, so that segments do not roll at the same time.",
        "log.roll.ms":
            "Age at which a new segment is started, even if the current one "
            "is not full. The default is log.roll.hours.",
        "log.segment.bytes": "Maximum size of a segment.",
        "log.segment.delete.delay.ms": "Delay between marking a segment as deleted and deleting its files.",
        "max.connection.creation.rate":
            "Maximum number of new connections per second; add a listener prefix to limit one listener.",
        "max.connections": "Maximum number of open connections; add a listener prefix to limit one listener.",
        "max.connections.per.ip": "Maximum number of connections from one client address.",
        "max.connections.per.ip.overrides": "Exceptions to max.connections.per.ip, as host:count pairs.",
        "max.decompressed.message.bytes": "Default maximum size of a record after decompression.",
        "message.max.bytes": "Default maximum size of a record batch, after compression.",
        "min.insync.replicas": "Minimum number of in-sync replicas for writes with acks=all.",
        "num.replica.fetchers": "Number of fetcher threads for each broker that this one replicates from.",
        "producer.id.expiration.ms": "Time without writes after which a partition forgets a producer id.",
        "transaction.partition.verification.enable":
            "Whether a leader checks transactional writes with the coordinator.",
        "unclean.leader.election.enable":
            "Whether a replica that is not in sync can become the leader if there is no other. Records can be lost.",
    }),
    at_start({
        "add.partitions.to.txn.retry.backoff.max.ms":
            "How long the broker retries adding a partition to a transaction before the client has to retry.",
        "add.partitions.to.txn.retry.backoff.ms":
            "Delay before the broker retries adding a partition while the previous transaction is completing.",
        "advertised.listeners":
            "Addresses for clients and other nodes. The default is the value of listeners. If a listener is on all "
            "interfaces, each client gets the address that it connected to.",
        "alter.log.dirs.replication.quota.window.num":
            "Number of samples used to measure the rate of moves between log directories.",
        "alter.log.dirs.replication.quota.window.size.seconds":
            "Length of each sample used to measure the rate of moves between log directories.",
        "auto.create.topics.enable": "Whether a request for a topic that does not exist creates it.",
        "auto.leader.rebalance.enable": "Whether the controller moves leadership back to preferred leaders.",
        "broker.heartbeat.interval.ms": "Interval of heartbeats from brokers to the controller.",
        "broker.id": "The older name of node.id. If both are set, they must be equal.",
        "broker.rack":
            "Rack or zone of this broker, used for replica placement and for fetching from the nearest replica.",
        "broker.session.timeout.ms": "Time without a heartbeat after which the controller fences a broker.",
        "connections.max.idle.ms": "Time without traffic after which a connection is closed.",
        "controlled.shutdown.enable": "Whether a broker hands over leadership to other brokers before it stops.",
        "controller.listener.names": "Names of the listeners for controllers. Brokers use the first one.",
        "controller.quorum.auto.join.enable": "Whether a controller joins the voters of the quorum automatically.",
        "controller.quorum.bootstrap.servers":
            "Controller addresses, as host:port, used to discover the metadata quorum.",
        "controller.quorum.election.backoff.max.ms": "Maximum delay before another election.",
        "controller.quorum.election.timeout.ms":
            "How long a candidate waits for votes before it starts another election.",
        "controller.quorum.fetch.max.bytes": "Maximum size of a fetch response from the metadata log.",
        "controller.quorum.fetch.snapshot.max.bytes":
            "Maximum size of a response that carries a metadata snapshot chunk.",
        "controller.quorum.fetch.timeout.ms":
            "A voter becomes a candidate if it cannot fetch from the leader for this long. The leader resigns if no "
            "majority of the voters has fetched for 1.5 times this long.",
        "controller.quorum.request.timeout.ms": "Timeout of requests between nodes of the quorum.",
        "controller.quorum.retry.backoff.ms": "Delay before a failed quorum request is retried.",
        "controller.quorum.voters":
            "A static set of voters, as id@host:port entries; empty if the voters are in the metadata.",
        "controller.quota.window.num":
            "Number of samples used to measure the controller mutation rate.",
        "controller.quota.window.size.seconds": "Length of each sample for the controller mutation rate.",
        "controller.socket.timeout.ms": "Timeout of requests from brokers to the controller.",
        "default.replication.factor": "Default number of replicas of new topics.",
        "delete.topic.enable": "Whether topics can be deleted.",
        "fetch.max.bytes": "Maximum size of a fetch response. The first batch is always returned whole.",
        "group.consumer.heartbeat.interval.ms": "Heartbeat interval for members of consumer groups.",
        "group.consumer.max.assignment.interval.ms": "Upper limit for the assignment interval of a consumer group.",
        "group.consumer.max.heartbeat.interval.ms": "Upper limit for the heartbeat interval of a consumer group.",
        "group.consumer.max.session.timeout.ms": "Upper limit for the session timeout of a consumer group.",
        "group.consumer.max.size": "Maximum number of members of a consumer group.",
        "group.consumer.migration.policy":
            "Which live migrations between the classic and the consumer group protocol are allowed.",
        "group.consumer.min.assignment.interval.ms": "Lower limit for the assignment interval of a consumer group.",
        "group.consumer.min.heartbeat.interval.ms": "Lower limit for the heartbeat interval of a consumer group.",
        "group.consumer.min.session.timeout.ms": "Lower limit for the session timeout of a consumer group.",
        "group.consumer.regex.refresh.interval.ms": "How often pattern subscriptions are re-evaluated.",
        "group.consumer.session.timeout.ms": "A consumer group removes a member after this time without a heartbeat.",
        "group.coordinator.rebalance.protocols": "The rebalance protocols that groups can use.",
        "group.initial.rebalance.delay.ms":
            "How long the first rebalance of an empty classic group waits for more members.",
        "group.max.session.timeout.ms": "Maximum session timeout that members of classic groups can request.",
        "group.max.size": "Maximum number of members of a classic group.",
        "group.min.session.timeout.ms": "Minimum session timeout that members of classic groups can request.",
        "group.share.delivery.count.limit": "Maximum number of deliveries of a record before it is archived.",
        "group.share.heartbeat.interval.ms": "Heartbeat interval for members of share groups.",
        "group.share.initialize.retry.interval.ms":
            "Delay before a failed initialization of a share group's partition is retried.",
        "group.share.max.assignment.interval.ms": "Upper limit for the assignment interval of a share group.",
        "group.share.max.delivery.count.limit": "Highest delivery count limit that a share group can be given.",
        "group.share.max.heartbeat.interval.ms": "Upper limit for the heartbeat interval of a share group.",
        "group.share.max.partition.max.record.locks":
            "Upper limit for a share group's number of record locks per partition.",
        "group.share.max.record.lock.duration.ms": "Upper limit for a share group's record lock duration.",
        "group.share.max.session.timeout.ms": "Upper limit for the session timeout of a share group.",
        "group.share.max.share.sessions": "Maximum number of share sessions on a broker.",
        "group.share.max.size": "Maximum number of members of a share group.",
        "group.share.min.assignment.interval.ms": "Lower limit for the assignment interval of a share group.",
        "group.share.min.delivery.count.limit": "Lowest delivery count limit that a share group can be given.",
        "group.share.min.heartbeat.interval.ms": "Lower limit for the heartbeat interval of a share group.",
        "group.share.min.partition.max.record.locks":
            "Lower limit for a share group's number of record locks per partition.",
        "group.share.min.record.lock.duration.ms": "Lower limit for a share group's record lock duration.",
        "group.share.min.session.timeout.ms": "Lower limit for the session timeout of a share group.",
        "group.share.partition.max.record.locks": "Maximum number of locked records of a share group per partition.",
        "group.share.record.lock.duration.ms": "How long a record is locked for a consumer of a share group.",
        "group.share.session.timeout.ms": "A share group removes a member after this time without a heartbeat.",
        "group.streams.acceptable.recovery.lag": "Maximum lag of a task that counts as caught up, in records.",
        "group.streams.heartbeat.interval.ms": "Heartbeat interval for members of streams groups.",
        "group.streams.initial.rebalance.delay.ms":
            "How long the first rebalance of an empty streams group waits for more members.",
        "group.streams.max.assignment.interval.ms": "Upper limit for the assignment interval of a streams group.",
        "group.streams.max.heartbeat.interval.ms": "Upper limit for the heartbeat interval of a streams group.",
        "group.streams.max.session.timeout.ms": "Upper limit for the session timeout of a streams group.",
        "group.streams.max.size": "Maximum number of members of a streams group.",
        "group.streams.max.standby.replicas": "Upper limit for the standby replicas of a streams group.",
        "group.streams.min.assignment.interval.ms": "Lower limit for the assignment interval of a streams group.",
        "group.streams.min.heartbeat.interval.ms": "Lower limit for the heartbeat interval of a streams group.",
        "group.streams.min.session.timeout.ms": "Lower limit for the session timeout of a streams group.",
        "group.streams.min.task.offset.interval.ms": "Lower limit for how often streams members report task offsets.",
        "group.streams.num.standby.replicas": "Number of standby replicas per stateful task in a streams group.",
        "group.streams.session.timeout.ms": "A streams group removes a member after this time without a heartbeat.",
        "group.streams.task.offset.interval.ms": "How often members of streams groups report task offsets.",
        "initial.broker.registration.timeout.ms": "Maximum time for a broker to register at startup.",
        "inter.broker.listener.name":
            "The listener for requests between brokers. By default, security.inter.broker.protocol selects it.",
        "klamm.api.versions":
            "Limits the API versions offered to clients, by release (2.8) or by API (Fetch=11).",
        "klamm.fetch.max.wait.ms": "Upper limit for the time that a consumer's Fetch or ShareFetch waits for records.",
        "klamm.lenient": "Whether klamm skips some of the delays and retries that Kafka imposes.",
        "klamm.replaces.cluster":
            "Whether to expect clients of an earlier cluster at this address. klamm start --memory turns this on.",
        "leader.imbalance.check.interval.seconds":
            "Interval of checks for partitions that are not led by their preferred leader.",
        "listener.security.protocol.map": "Security protocol of each listener, as NAME:PROTOCOL pairs.",
        "log.cleaner.enable": "Whether log compaction is enabled.",
        "log.dir": "Log directories to use if log.dirs is not set.",
        "log.dir.failure.timeout.ms":
            "Maximum time for reporting a failed log directory to the controller. After that, the broker exits.",
        "log.dirs": "Log directories. New partitions are distributed among them.",
        "log.flush.offset.checkpoint.interval.ms": "Interval for saving the recovery points of logs.",
        "log.flush.scheduler.interval.ms": "Interval of checks for logs that are due for a sync to disk.",
        "log.flush.start.offset.checkpoint.interval.ms": "Interval for saving the start offsets of logs.",
        "log.initial.task.delay.ms":
            "Delay after startup before retention, flushes and other log maintenance begin.",
        "log.retention.check.interval.ms": "Interval of checks for segments that are due for deletion.",
        "log.retention.hours": "Retention in hours; log.retention.ms and log.retention.minutes take precedence.",
        "log.retention.minutes":
            "Retention in minutes; log.retention.ms takes precedence. The default is log.retention.hours.",
        "log.roll.hours": "Age in hours at which a new segment is started; log.roll.ms takes precedence.",
        "log.roll.jitter.hours":
            "Maximum random reduction of the roll time in hours; log.roll.jitter.ms takes precedence.",
        "max.incremental.fetch.session.cache.slots": "Maximum number of cached fetch sessions.",
        "max.request.partition.size.limit": "Maximum number of partitions per response in paginated APIs.",
        "metadata.log.dir": "Directory of the metadata log. The default is the first log directory.",
        "metadata.log.max.record.bytes.between.snapshots":
            "Size of new metadata records after which a snapshot is written.",
        "metadata.log.max.snapshot.interval.ms":
            "Time after which a snapshot is written if there are new metadata records; 0 disables this.",
        "metadata.log.segment.bytes": "Maximum size of a segment of the metadata log.",
        "metadata.log.segment.ms":
            "Age at which a new segment of the metadata log is started, even if the current one is not full.",
        "metadata.max.idle.interval.ms":
            "Time without writes after which the active controller appends a no-op record; 0 disables this.",
        "metadata.max.retention.bytes":
            "Maximum total size of the metadata log and its snapshots. Beyond it, the oldest ones are deleted.",
        "metadata.max.retention.ms": "Age at which metadata log segments and snapshots are deleted.",
        "node.id": "Id of this node, unique among all brokers and controllers of the cluster.",
        "num.partitions": "Default number of partitions of new topics.",
        "num.recovery.threads.per.data.dir":
            "Threads per log directory for recovery at startup and flushes at shutdown.",
        "offset.metadata.max.bytes": "Maximum size of the metadata string of a committed offset.",
        "offsets.commit.timeout.ms": "Maximum time that an offset commit waits for replication.",
        "offsets.load.buffer.size": "Bytes read at a time while the coordinator loads offsets and groups.",
        "offsets.retention.check.interval.ms": "Interval of checks for expired offsets.",
        "offsets.retention.minutes":
            "How long offsets are kept after the group has become empty, or has stopped using the topic.",
        "offsets.topic.compression.codec":
            "Compression codec for __consumer_offsets: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd.",
        "offsets.topic.num.partitions": "Partition count of __consumer_offsets; must not change once the topic exists.",
        "offsets.topic.replication.factor":
            "Replication factor of __consumer_offsets; the topic is created once there are enough brokers.",
        "offsets.topic.segment.bytes": "Segment size of __consumer_offsets; small segments load and compact faster.",
        "process.roles": "Roles of this node: broker, controller, or both.",
        "producer.id.expiration.check.interval.ms": "Interval of checks for expired producer ids.",
        "queued.max.request.bytes":
            "Maximum bytes of queued requests. Above it, klamm stops reading from connections. -1 means 512 MiB.",
        "quota.window.num": "Number of samples used to measure rates for client quotas.",
        "quota.window.size.seconds": "Length of each sample for client quotas.",
        "replica.fetch.backoff.ms": "How long a follower waits after a failed fetch.",
        "replica.fetch.max.bytes": "Maximum bytes per partition in a follower's fetch.",
        "replica.fetch.min.bytes":
            "Minimum size of a response to a follower. With less data, the leader waits up to "
            "replica.fetch.wait.max.ms.",
        "replica.fetch.response.max.bytes": "Maximum size of a response to a follower.",
        "replica.fetch.wait.max.ms": "Maximum time that a follower's fetch waits for replica.fetch.min.bytes.",
        "replica.high.watermark.checkpoint.interval.ms": "Interval for saving high watermarks to disk.",
        "replica.lag.time.max.ms":
            "Time after which a follower that has not caught up is removed from the in-sync replicas.",
        "replica.socket.timeout.ms": "Timeout of a follower's requests; at least replica.fetch.wait.max.ms.",
        "replication.quota.window.num": "Number of samples used to measure the throttled replication rate.",
        "replication.quota.window.size.seconds": "Length of each sample for the throttled replication rate.",
        "share.coordinator.cold.partition.snapshot.interval.ms":
            "Interval of snapshots for share partitions without traffic.",
        "share.coordinator.load.buffer.size": "Bytes read at a time while the share coordinator loads its state.",
        "share.coordinator.snapshot.update.records.per.snapshot":
            "Number of state changes between two snapshots of a share partition.",
        "share.coordinator.state.topic.compression.codec":
            "Compression codec for __share_group_state: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd.",
        "share.coordinator.state.topic.min.isr": "min.insync.replicas of the share group state topic.",
        "share.coordinator.state.topic.num.partitions":
            "Partition count of __share_group_state; must not change once the topic exists.",
        "share.coordinator.state.topic.prune.interval.ms":
            "Interval for deleting obsolete records from the state topic.",
        "share.coordinator.state.topic.replication.factor":
            "Replication factor of __share_group_state; the topic is created once there are enough brokers.",
        "share.coordinator.state.topic.segment.bytes": "Segment size of __share_group_state.",
        "share.coordinator.write.timeout.ms":
            "Maximum time that a share coordinator write waits for replication.",
        "socket.request.max.bytes": "Maximum size of a request. A larger one closes its connection.",
        "transaction.abort.timed.out.transaction.cleanup.interval.ms":
            "Interval of checks for transactions that have timed out.",
        "transaction.max.timeout.ms": "Maximum transaction timeout that a producer can request.",
        "transaction.remove.expired.transaction.cleanup.interval.ms":
            "Interval of checks for expired transactional ids.",
        "transaction.state.log.load.buffer.size": "Bytes read at a time while the coordinator loads transactions.",
        "transaction.state.log.min.isr": "min.insync.replicas of the transaction state topic.",
        "transaction.state.log.num.partitions":
            "Partition count of __transaction_state; must not change once the topic exists.",
        "transaction.state.log.replication.factor":
            "Replication factor of __transaction_state; the topic is created once there are enough brokers.",
        "transaction.state.log.segment.bytes": "Segment size of __transaction_state.",
        "transactional.id.expiration.ms": "Time without transactions after which a transactional id expires.",
        "unclean.leader.election.interval.ms":
            "Interval of checks for partitions without a leader that are due for an unclean election.",
    }),
    at_start(but="only Kafka's three built-in providers are available", rows={
        "config.providers": "Names of providers for values of the form ${provider:path:key}.",
    }),
    at_start(but="only uniform and range are available", rows={
        "group.consumer.assignors":
            "Server-side assignors of consumer groups, by name or class; the first is the default.",
    }),
    at_start(but="simple is the only assignor", rows={
        "group.share.assignors":
            "The server-side assignor of share groups, by name or class; there must be exactly one.",
    }),
    at_start(but="only sticky is available", rows={
        "group.streams.assignors": "Assignors of streams groups; the first is the default.",
    }),
    at_start(remark="As in Kafka 4.4, the tags do not affect placement; members are told if they lack a tag.", rows={
        "group.streams.rack.aware.assignment.tags": "Client tags used to spread the standby tasks of streams groups.",
    }),
    at_start(but="only RackAwareReplicaSelector is available; with another class consumers read from the leader", rows={
        "replica.selector.class":
            "Class that selects the replica from which a consumer reads. By default, consumers read from the leader.",
    }),
    at_start(but="this applies only to transaction requests; other requests have their own timeouts", rows={
        "request.timeout.ms": "Timeout of requests from this node to others.",
    }),
    at_start(but="the default is 511", rows={
        "socket.listen.backlog.size": "Maximum number of connections that wait to be accepted (listen backlog).",
    }),
    harmless("requests are handled on one event loop, without a pool of threads", {
        "background.threads": "Number of threads for housekeeping tasks.",
        "num.io.threads": "Number of threads that handle requests, including disk I/O.",
        "num.network.threads": "Number of threads per listener that read requests and write responses.",
    }),
    no_effect("Java classes are not available", {
        "client.quota.callback.class": "Class that assigns requests to quotas.",
    }),
    no_effect("klamm does not log the performance of its controller", {
        "controller.performance.always.log.threshold.ms": "Duration beyond which controller events are always logged.",
        "controller.performance.sample.period.ms":
            "Interval at which the controller logs a summary of its events' performance.",
    }),
    no_effect("metadata records are written immediately", {
        "controller.quorum.append.linger.ms": "How long the quorum leader collects metadata records before a write.",
    }),
    no_effect("completed requests are removed from memory immediately", {
        "delete.records.purgatory.purge.interval.requests":
            "Number of completed DeleteRecords requests in the purgatory before they are purged.",
        "fetch.purgatory.purge.interval.requests":
            "Number of completed fetch requests in the purgatory before they are purged.",
        "producer.purgatory.purge.interval.requests":
            "Number of completed produce requests in the purgatory before they are purged.",
        "share.fetch.purgatory.purge.interval.requests":
            "Number of completed share fetch requests in the purgatory before they are purged.",
    }),
    no_effect("tiered storage is not available, so all records stay in the log directories", {
        "follower.fetch.last.tiered.offset.enable":
            "Whether an empty follower of a tiered topic starts from the last offset in remote storage.",
        "log.local.retention.bytes":
            "Bytes of a tiered partition kept on local disk; -2 means the value of log.retention.bytes.",
        "log.local.retention.ms":
            "How long segments of a tiered partition are kept on local disk; -2 means the value of log.retention.ms.",
        "log.remote.copy.lag.bytes": "Size of the newest records that stay local only; -1 means the local retention.",
        "log.remote.copy.lag.ms": "Minimum age of records in remote storage; -1 means the local retention.",
        "remote.fetch.max.wait.ms": "Maximum time that a fetch waits for remote storage.",
        "remote.list.offsets.request.timeout.ms": "Maximum time that a ListOffsets request waits for remote storage.",
        "remote.log.index.file.cache.total.size.bytes": "Local disk space for copies of remote index files.",
        "remote.log.index.file.cache.ttl.ms":
            "How long the unused copy of a remote index file is kept; -1 means no limit.",
        "remote.log.manager.copier.thread.pool.size": "Threads that copy segments to remote storage.",
        "remote.log.manager.copy.max.bytes.per.second": "Maximum bytes per second copied to remote storage.",
        "remote.log.manager.copy.quota.window.num": "Number of samples for the rate of copying.",
        "remote.log.manager.copy.quota.window.size.seconds": "Length of one sample of the rate of copying.",
        "remote.log.manager.expiration.thread.pool.size": "Threads that delete expired segments from remote storage.",
        "remote.log.manager.fetch.max.bytes.per.second": "Maximum bytes per second read from remote storage.",
        "remote.log.manager.fetch.quota.window.num": "Number of samples for the rate of remote reads.",
        "remote.log.manager.fetch.quota.window.size.seconds": "Length of one sample of the rate of remote reads.",
        "remote.log.manager.follower.thread.pool.size":
            "Threads that follow the remote state of partitions with other leaders.",
        "remote.log.manager.task.interval.ms": "Interval of checks for segments to copy or delete.",
        "remote.log.manager.task.retry.backoff.max.ms": "Maximum delay before a failed remote task is retried.",
        "remote.log.manager.task.retry.backoff.ms": "Initial delay before a failed remote task is retried.",
        "remote.log.manager.task.retry.jitter": "Random part of the delays between retries, as a fraction.",
        "remote.log.manager.thread.pool.size": "Threads that schedule the tasks of remote storage.",
        "remote.log.metadata.custom.metadata.max.bytes":
            "Maximum size of the metadata that a storage plugin adds to a segment.",
        "remote.log.metadata.manager.class.name": "Class that manages the metadata of segments in remote storage.",
        "remote.log.metadata.manager.class.path": "Class path of the remote metadata manager.",
        "remote.log.metadata.manager.impl.prefix": "Prefix of the settings for the remote metadata manager.",
        "remote.log.metadata.manager.listener.name":
            "Listener that the remote metadata manager uses to connect to this broker.",
        "remote.log.reader.max.pending.tasks": "Maximum number of queued remote reads.",
        "remote.log.reader.threads": "Threads that read from remote storage.",
        "remote.log.storage.manager.class.name": "Class that reads and writes segments in remote storage.",
        "remote.log.storage.manager.class.path": "Class path of the remote storage manager.",
        "remote.log.storage.manager.impl.prefix": "Prefix of the settings for the remote storage manager.",
        "remote.log.storage.system.enable": "Whether this broker can keep old segments in remote storage.",
    }),
    no_effect("the group coordinator computes assignments synchronously", {
        "group.consumer.assignor.offload.enable":
            "Whether assignments of consumer groups are computed in the background.",
        "group.share.assignor.offload.enable": "Whether assignments of share groups are computed in the background.",
        "group.streams.assignor.offload.enable":
            "Whether assignments of streams groups are computed in the background.",
    }),
    harmless("the group coordinator writes immediately, on the broker's event loop", {
        "group.coordinator.append.linger.ms":
            "How long the group coordinator collects records before a write; 0 disables this, -1 adapts to the load.",
        "group.coordinator.background.threads":
            "Threads for slow tasks of the group coordinator, such as matching patterns.",
        "group.coordinator.cached.buffer.max.bytes": "Largest write buffer that the group coordinator keeps for reuse.",
        "group.coordinator.threads": "Number of threads of the group coordinator.",
    }),
    no_effect("klamm cannot load Java classes", {
        "group.share.dlq.manager.class.name": "Class that writes to dead-letter topics.",
        "group.streams.topology.description.plugin.class": "Class that stores descriptions of topologies.",
    }),
    no_effect("the state of share groups is always kept by the share coordinator", {
        "group.share.persister.class.name": "Class that stores the delivery state of share partitions.",
    }),
    no_effect("tasks are not warmed up before they move, as in Kafka 4.4", {
        "group.streams.max.warmup.replicas": "Upper limit for the warm-up replicas of a streams group.",
        "group.streams.num.warmup.replicas":
            "Maximum number of tasks of a streams group that warm up at the same time.",
    }),
    no_effect("metadata segments are deleted after a minute, and snapshots immediately", {
        "internal.metadata.delete.delay.millis":
            "Delay between marking a metadata segment or snapshot as deleted and deleting its file.",
    }),
    no_effect("only metadata.log.segment.bytes sets the size of metadata segments", {
        "internal.metadata.log.segment.bytes":
            "Maximum size of a segment of the metadata log, for tests with very small ones.",
    }),
    no_effect("metadata batches are always limited to 8 MiB", {
        "internal.metadata.max.batch.size.in.bytes": "Maximum size of a record batch in the metadata log.",
    }),
    no_effect("klamm has no metrics reporters; use --metrics for Prometheus", {
        "kafka.metrics.polling.interval.secs":
            "Interval at which the classes of kafka.metrics.reporters collect metrics.",
        "kafka.metrics.reporters": "Classes that report the server's own (Yammer) metrics.",
        "metric.reporters": "Classes that report metrics.",
    }),
    harmless("klamm has no JMX", {
        "metrics.num.samples": "Number of samples for rates and averages.",
        "metrics.recording.level": "Level of detail of metrics: INFO, DEBUG or TRACE.",
        "metrics.sample.window.ms": "Length of one sample of a metric.",
    }),
    harmless("the event loop moves replicas in small steps, between requests", {
        "num.replica.alter.log.dirs.threads":
            "Threads that move replicas between log directories. The default is one per directory.",
    }),
    harmless("queued.max.request.bytes limits the memory of requests instead of their number", {
        "queued.max.requests": "Maximum number of queued requests. Beyond it, connections are not read.",
    }),
    harmless("the operating system sizes socket buffers automatically", {
        "replica.socket.receive.buffer.bytes": "Receive buffer of connections for replication.",
        "socket.receive.buffer.bytes":
            "Receive buffer (SO_RCVBUF) of server sockets; -1 means the operating system's default.",
        "socket.send.buffer.bytes":
            "Send buffer (SO_SNDBUF) of server sockets; -1 means the operating system's default.",
    }),
    no_effect("startup has no time limit", {
        "server.max.startup.time.ms": "Maximum startup time. After that, the node exits.",
    }),
    harmless("the share coordinator writes immediately, on the broker's event loop", {
        "share.coordinator.append.linger.ms":
            "How long the share coordinator collects records before a write; 0 disables this, -1 adapts to the load.",
        "share.coordinator.cached.buffer.max.bytes": "Largest write buffer that the share coordinator keeps for reuse.",
        "share.coordinator.threads": "Number of threads of the share coordinator.",
    }),
    no_effect("connection attempts use the connection's request timeout", {
        "socket.connection.setup.timeout.max.ms":
            "Upper limit for the connection timeout, which grows with each consecutive failure.",
        "socket.connection.setup.timeout.ms": "Timeout of the first attempt to connect.",
    }),
    no_effect("client metrics are not collected", {
        "telemetry.max.bytes": "Maximum size of a telemetry push of a client, after compression.",
    }),
    no_effect("no released version of InitProducerId supports two-phase commit", {
        "transaction.two.phase.commit.enable":
            "Whether an external coordinator can decide on the outcome of transactions (two-phase commit).",
    }),
    no_effect("only versions that Kafka has released are available", {
        "unstable.api.versions.enable": "Whether API versions in development are available.",
        "unstable.feature.versions.enable": "Whether feature levels in development are available.",
    }),
)  # fmt: skip
