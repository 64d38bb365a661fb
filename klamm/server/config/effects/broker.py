"""Effects of the settings of brokers and controllers; those of TLS, SASL and ACLs are in `security.py`."""

from __future__ import annotations

from typing import Final

from klamm.server.config.effects.effect import Group, at_start, live, no_effect

_BROKER: Final = "server/config/test_broker_effects.py"
_CONSUMER: Final = "server/config/test_consumer_group_effects.py"
_STREAMS: Final = "server/config/test_streams_group_effects.py"
_GROUP: Final = "server/config/test_group_effects.py"
_LISTENERS: Final = "server/network/test_node_listeners.py"
_LOG: Final = "server/config/test_log_effects.py"
_NETWORK: Final = "server/config/test_network_effects.py"
_QUORUM: Final = "server/config/test_quorum_effects.py"
_VERIFICATION: Final = "server/replication/test_transaction_verification.py"
_SHARE: Final = "server/shares/test_share_members.py"
_SHARE_GROUPS: Final = "server/config/test_share_group_effects.py"
_SHARE_STATE: Final = "coordinators/test_share_state.py"
_TRANSACTIONS: Final = "coordinators/test_transaction_upkeep.py"

_NO_METRICS: Final = "klamm has no JMX and no metrics reporters; --metrics serves Prometheus"
_NO_THREADS: Final = "requests are handled on one event loop, without a pool of threads"
_NO_PURGATORY: Final = "completed requests are removed from memory at once"

_NODE: Final[tuple[Group, ...]] = (
    at_start("testing/test_cluster.py::test_settings_are_kafkas", "auto.create.topics.enable"),
    at_start("server/test_lenient.py::test_first_requests", "klamm.lenient"),
    at_start(f"{_BROKER}::test_heartbeats", "broker.heartbeat.interval.ms"),
    at_start(f"{_BROKER}::test_identity_of_a_node", "broker.id", "broker.rack", "node.id", "process.roles"),
    at_start(f"{_BROKER}::test_a_session_ends", "broker.session.timeout.ms"),
    at_start(
        "server/test_broker_lifecycle.py::test_a_controlled_shutdown_can_be_disabled",
        "controlled.shutdown.enable",
    ),
    at_start(f"{_BROKER}::test_the_timeout_of_requests_to_the_controller", "controller.socket.timeout.ms"),
    at_start("server/handlers/test_delete_topics.py::test_deletion_can_be_disabled", "delete.topic.enable"),
    at_start(f"{_BROKER}::test_how_long_a_broker_tries_to_register", "initial.broker.registration.timeout.ms"),
    no_effect(_NO_THREADS, "background.threads", "num.io.threads", "num.network.threads"),
    at_start(
        "cli/test_settings_sources.py::test_each_provider", "config.providers",
        but="Kafka's own three providers are available",
    ),
    at_start(
        "server/handlers/test_write_txn_markers.py::test_markers_that_are_not_replicated_in_time",
        "request.timeout.ms",
        but="only for transactions: other requests between nodes have timeouts of their own",
    ),
    no_effect("the duration of a start is not limited", "server.max.startup.time.ms"),
    no_effect(
        "only versions that Kafka has released are available",
        "unstable.api.versions.enable", "unstable.feature.versions.enable",
    ),
)  # fmt: skip

_METADATA: Final[tuple[Group, ...]] = (
    at_start(f"{_QUORUM}::test_auto_join", "controller.quorum.auto.join.enable"),
    at_start(
        f"{_QUORUM}::test_a_broker_finds_the_quorum", "controller.quorum.bootstrap.servers", "controller.quorum.voters"
    ),
    at_start(f"{_QUORUM}::test_election_backoff", "controller.quorum.election.backoff.max.ms"),
    at_start(f"{_QUORUM}::test_election_timeout", "controller.quorum.election.timeout.ms"),
    at_start(f"{_QUORUM}::test_fetch_max_bytes", "controller.quorum.fetch.max.bytes"),
    at_start(f"{_QUORUM}::test_snapshots_are_fetched_in_pieces", "controller.quorum.fetch.snapshot.max.bytes"),
    at_start(f"{_QUORUM}::test_fetch_timeout", "controller.quorum.fetch.timeout.ms"),
    at_start(f"{_QUORUM}::test_request_timeout", "controller.quorum.request.timeout.ms"),
    at_start(f"{_QUORUM}::test_retry_backoff", "controller.quorum.retry.backoff.ms"),
    at_start(f"{_LOG}::test_where_the_data_is", "metadata.log.dir"),
    at_start(
        f"{_QUORUM}::test_snapshots_by_size_and_by_time",
        "metadata.log.max.record.bytes.between.snapshots", "metadata.log.max.snapshot.interval.ms",
    ),
    at_start(f"{_QUORUM}::test_segments_of_the_metadata_log_by_size", "metadata.log.segment.bytes"),
    at_start(f"{_QUORUM}::test_segments_of_the_metadata_log_by_time", "metadata.log.segment.ms"),
    at_start(f"{_QUORUM}::test_idle_interval", "metadata.max.idle.interval.ms"),
    at_start(
        f"{_QUORUM}::test_snapshots_are_deleted_by_size_and_age",
        "metadata.max.retention.bytes", "metadata.max.retention.ms",
    ),
    no_effect(
        "klamm does not log the performance of its controller",
        "controller.performance.always.log.threshold.ms", "controller.performance.sample.period.ms",
    ),
    no_effect("metadata records are written at once", "controller.quorum.append.linger.ms"),
    no_effect("segments are deleted after a minute, snapshots at once", "internal.metadata.delete.delay.millis"),
    no_effect("metadata.log.segment.bytes alone sets the size", "internal.metadata.log.segment.bytes"),
    no_effect("the limit is always 8 MiB", "internal.metadata.max.batch.size.in.bytes"),
)  # fmt: skip

_CONNECTIONS: Final[tuple[Group, ...]] = (
    at_start(f"{_NETWORK}::test_advertised_listeners", "advertised.listeners"),
    at_start(
        f"{_NETWORK}::test_listeners_for_clients_and_brokers",
        "controller.listener.names", "inter.broker.listener.name", "listener.security.protocol.map",
    ),
    live(f"{_LISTENERS}::test_listeners_open_and_close_while_the_broker_runs", "listeners"),
    at_start(f"{_LISTENERS}::test_limits_at_the_start", "fetch.max.bytes"),
    at_start(
        f"{_LISTENERS}::test_limits_at_the_start", "socket.listen.backlog.size",
        but="the default is 511",
    ),
    at_start(f"{_NETWORK}::test_idle_connections_are_closed", "connections.max.idle.ms"),
    live(
        f"{_NETWORK}::test_limits_of_connections_while_the_broker_runs",
        "max.connection.creation.rate", "max.connections", "max.connections.per.ip", "max.connections.per.ip.overrides",
    ),
    at_start(
        f"{_NETWORK}::test_limits_of_connections_while_the_broker_runs",
        "quota.window.num", "quota.window.size.seconds",
    ),
    at_start(f"{_NETWORK}::test_sessions_have_slots", "max.incremental.fetch.session.cache.slots"),
    at_start(f"{_NETWORK}::test_pages_of_partitions", "max.request.partition.size.limit"),
    at_start(f"{_NETWORK}::test_the_memory_of_requests", "queued.max.request.bytes"),
    at_start(f"{_NETWORK}::test_the_size_of_a_request", "socket.request.max.bytes"),
    no_effect(
        _NO_PURGATORY,
        "delete.records.purgatory.purge.interval.requests", "fetch.purgatory.purge.interval.requests",
        "producer.purgatory.purge.interval.requests",
    ),
    no_effect("queued.max.request.bytes limits the memory of requests instead of their number", "queued.max.requests"),
    no_effect(
        "attempts to connect have the timeout of requests on that connection",
        "socket.connection.setup.timeout.max.ms", "socket.connection.setup.timeout.ms",
    ),
    no_effect(
        "the operating system adjusts the buffers of sockets",
        "replica.socket.receive.buffer.bytes", "socket.receive.buffer.bytes", "socket.send.buffer.bytes",
    ),
)  # fmt: skip

_LOGS: Final[tuple[Group, ...]] = (
    live(
        f"{_LOG}::test_defaults_while_the_broker_runs",
        "compression.gzip.level", "compression.lz4.level", "compression.type", "compression.zstd.level",
        "log.cleaner.delete.retention.ms", "log.cleaner.max.compaction.lag.ms", "log.cleaner.min.cleanable.ratio",
        "log.cleaner.min.compaction.lag.ms", "log.cleanup.policy", "log.flush.interval.messages",
        "log.flush.interval.ms", "log.index.interval.bytes", "log.index.size.max.bytes",
        "log.message.timestamp.after.max.ms", "log.message.timestamp.before.max.ms", "log.message.timestamp.type",
        "log.preallocate", "log.retention.bytes", "log.retention.ms", "log.roll.jitter.ms", "log.roll.ms",
        "log.segment.bytes", "log.segment.delete.delay.ms", "max.decompressed.message.bytes", "message.max.bytes",
    ),
    live(
        "server/replication/test_cordoned_directories.py::test_new_partitions_avoid_cordoned_directories",
        "cordoned.log.dirs",
    ),
    live(
        "server/config/test_cleaner_effects.py::test_the_cleaner_follows_its_settings",
        "log.cleaner.backoff.ms", "log.cleaner.dedupe.buffer.size", "log.cleaner.io.buffer.load.factor",
        "log.cleaner.io.buffer.size", "log.cleaner.io.max.bytes.per.second", "log.cleaner.threads",
    ),
    at_start("server/config/test_cleaner_effects.py::test_without_a_cleaner", "log.cleaner.enable"),
    at_start(f"{_LOG}::test_where_the_data_is", "log.dir", "log.dirs"),
    at_start(
        "server/replication/test_log_dir_failure.py::test_a_directory_failure_that_cannot_be_reported",
        "log.dir.failure.timeout.ms",
    ),
    at_start(
        f"{_LOG}::test_checkpoints",
        "log.flush.offset.checkpoint.interval.ms", "log.flush.start.offset.checkpoint.interval.ms",
        "replica.high.watermark.checkpoint.interval.ms",
    ),
    at_start(f"{_LOG}::test_flushes_by_time", "log.flush.scheduler.interval.ms"),
    at_start(f"{_LOG}::test_retention_is_checked", "log.retention.check.interval.ms"),
    at_start(
        f"{_LOG}::test_defaults_in_other_units",
        "log.retention.hours", "log.retention.minutes", "log.roll.hours", "log.roll.jitter.hours",
    ),
    at_start(f"{_LOG}::test_threads_of_a_recovery", "num.recovery.threads.per.data.dir"),
    at_start(f"{_LOG}::test_the_delay_of_the_first_run", "log.initial.task.delay.ms"),
)  # fmt: skip

_REPLICATION: Final[tuple[Group, ...]] = (
    at_start(
        f"{_BROKER}::test_leadership_returns_to_preferred_leaders",
        "auto.leader.rebalance.enable", "leader.imbalance.check.interval.seconds",
    ),
    at_start(f"{_BROKER}::test_defaults_of_new_topics", "default.replication.factor", "num.partitions"),
    live("server/config/test_topic_effects.py::test_too_few_in_sync", "min.insync.replicas"),
    live("server/replication/test_replication.py::test_the_number_of_fetchers_changes", "num.replica.fetchers"),
    at_start(f"{_BROKER}::test_followers_wait_after_a_failed_fetch", "replica.fetch.backoff.ms"),
    at_start(
        f"{_BROKER}::test_fetches_of_followers",
        "replica.fetch.max.bytes", "replica.fetch.min.bytes", "replica.fetch.response.max.bytes",
        "replica.fetch.wait.max.ms",
    ),
    at_start(f"{_BROKER}::test_how_long_a_follower_may_lag", "replica.lag.time.max.ms"),
    at_start(
        f"{_BROKER}::test_consumers_read_in_their_rack", "replica.selector.class",
        but="only RackAwareReplicaSelector is available; with another class consumers read from the leader",
    ),
    at_start(f"{_BROKER}::test_fetches_to_a_frozen_leader_time_out", "replica.socket.timeout.ms"),
    at_start(
        f"{_BROKER}::test_the_window_of_throttles",
        "alter.log.dirs.replication.quota.window.num", "alter.log.dirs.replication.quota.window.size.seconds",
        "replication.quota.window.num", "replication.quota.window.size.seconds",
    ),
    live(f"{_BROKER}::test_unclean_elections", "unclean.leader.election.enable"),
    at_start(f"{_BROKER}::test_unclean_elections", "unclean.leader.election.interval.ms"),
    no_effect("replicas move in small steps between requests", "num.replica.alter.log.dirs.threads"),
)  # fmt: skip

_GROUPS: Final[tuple[Group, ...]] = (
    at_start(f"{_GROUP}::test_the_first_rebalance_waits", "group.initial.rebalance.delay.ms"),
    at_start(f"{_GROUP}::test_bounds_of_sessions", "group.max.session.timeout.ms", "group.min.session.timeout.ms"),
    at_start(f"{_GROUP}::test_the_size_of_a_group", "group.max.size"),
    at_start(f"{_GROUP}::test_metadata_of_offsets", "offset.metadata.max.bytes"),
    at_start(f"{_GROUP}::test_offsets_are_loaded_in_pieces", "offsets.load.buffer.size"),
    at_start(
        f"{_GROUP}::test_offsets_expire", "offsets.retention.check.interval.ms", "offsets.retention.minutes"
    ),
    at_start(f"{_GROUP}::test_compression_of_offsets", "offsets.topic.compression.codec"),
    at_start(
        f"{_BROKER}::test_internal_topics",
        "offsets.topic.num.partitions", "offsets.topic.replication.factor", "offsets.topic.segment.bytes",
        "share.coordinator.state.topic.min.isr", "share.coordinator.state.topic.num.partitions",
        "share.coordinator.state.topic.replication.factor", "share.coordinator.state.topic.segment.bytes",
        "transaction.state.log.min.isr", "transaction.state.log.num.partitions",
        "transaction.state.log.replication.factor", "transaction.state.log.segment.bytes",
    ),
    at_start(
        "coordinators/test_uncommitted.py::test_no_response_waits_longer_than_offsets_commit_timeout_ms",
        "offsets.commit.timeout.ms",
    ),
    no_effect(
        "the group coordinator writes at once, on the broker's event loop",
        "group.coordinator.append.linger.ms", "group.coordinator.background.threads",
        "group.coordinator.cached.buffer.max.bytes", "group.coordinator.threads",
    ),
    live(f"{_CONSUMER}::test_the_assignment_interval", "group.consumer.assignment.interval.ms"),
    at_start(f"{_CONSUMER}::test_assignors", "group.consumer.assignors", but="only uniform and range are available"),
    at_start(f"{_CONSUMER}::test_the_heartbeat_interval", "group.consumer.heartbeat.interval.ms"),
    at_start(
        f"{_CONSUMER}::test_limits_for_groups",
        "group.consumer.max.assignment.interval.ms", "group.consumer.max.heartbeat.interval.ms",
        "group.consumer.max.session.timeout.ms", "group.consumer.min.assignment.interval.ms",
        "group.consumer.min.heartbeat.interval.ms", "group.consumer.min.session.timeout.ms",
    ),
    at_start(f"{_CONSUMER}::test_the_size_of_a_group", "group.consumer.max.size"),
    at_start(f"{_CONSUMER}::test_migration", "group.consumer.migration.policy"),
    at_start(f"{_CONSUMER}::test_how_often_patterns_are_matched", "group.consumer.regex.refresh.interval.ms"),
    at_start(f"{_CONSUMER}::test_the_session_timeout", "group.consumer.session.timeout.ms"),
    at_start(f"{_CONSUMER}::test_rebalance_protocols", "group.coordinator.rebalance.protocols"),
    no_effect(
        "the group coordinator computes assignments at once",
        "group.consumer.assignor.offload.enable", "group.streams.assignor.offload.enable",
    ),
    live(f"{_STREAMS}::test_the_assignment_interval", "group.streams.assignment.interval.ms"),
    at_start(f"{_STREAMS}::test_assignors", "group.streams.assignors", but="only sticky is available"),
    at_start(
        f"{_STREAMS}::test_values_in_responses",
        "group.streams.acceptable.recovery.lag", "group.streams.heartbeat.interval.ms",
        "group.streams.task.offset.interval.ms",
    ),
    at_start(f"{_STREAMS}::test_the_first_members_wait", "group.streams.initial.rebalance.delay.ms"),
    at_start(
        f"{_STREAMS}::test_limits_for_groups",
        "group.streams.max.assignment.interval.ms", "group.streams.max.heartbeat.interval.ms",
        "group.streams.max.session.timeout.ms", "group.streams.max.standby.replicas",
        "group.streams.min.assignment.interval.ms", "group.streams.min.heartbeat.interval.ms",
        "group.streams.min.session.timeout.ms", "group.streams.min.task.offset.interval.ms",
    ),
    at_start(f"{_STREAMS}::test_the_size_of_a_group", "group.streams.max.size"),
    at_start(f"{_STREAMS}::test_standbys", "group.streams.num.standby.replicas"),
    at_start(
        f"{_STREAMS}::test_required_tags", "group.streams.rack.aware.assignment.tags",
        but="members without the tags get a status, as in Kafka 4.4; standbys are not spread by them",
    ),
    at_start(f"{_STREAMS}::test_the_session_timeout", "group.streams.session.timeout.ms"),
    no_effect(
        "tasks are not warmed up before they move, as in Kafka 4.4",
        "group.streams.max.warmup.replicas", "group.streams.num.warmup.replicas",
    ),
    no_effect("it names a Java class", "group.streams.topology.description.plugin.class"),
    live(f"{_SHARE_GROUPS}::test_the_assignment_interval", "group.share.assignment.interval.ms"),
    at_start(f"{_SHARE_GROUPS}::test_the_assignor", "group.share.assignors", but="simple is the only assignor"),
    at_start(f"{_SHARE_GROUPS}::test_the_heartbeat_interval", "group.share.heartbeat.interval.ms"),
    at_start(
        "coordinators/share/test_share_groups.py::test_an_initialization_without_a_response_is_repeated",
        "group.share.initialize.retry.interval.ms",
    ),
    at_start(
        f"{_SHARE_GROUPS}::test_limits_for_groups",
        "group.share.max.assignment.interval.ms", "group.share.max.heartbeat.interval.ms",
        "group.share.max.session.timeout.ms", "group.share.min.assignment.interval.ms",
        "group.share.min.heartbeat.interval.ms", "group.share.min.session.timeout.ms",
    ),
    at_start(f"{_SHARE_GROUPS}::test_the_size_of_a_group", "group.share.max.size"),
    at_start(f"{_SHARE_GROUPS}::test_the_session_timeout", "group.share.session.timeout.ms"),
    no_effect("the group coordinator computes assignments at once", "group.share.assignor.offload.enable"),
    live(
        "server/shares/test_dead_letters.py::test_a_topic_that_is_created_when_needed",
        "errors.deadletterqueue.auto.create.topics.enable", "errors.deadletterqueue.topic.name.prefix",
    ),
    no_effect("it names a Java class", "group.share.dlq.manager.class.name"),
    at_start(
        f"{_SHARE}::test_settings_of_the_broker",
        "group.share.delivery.count.limit", "group.share.max.share.sessions", "group.share.partition.max.record.locks",
        "group.share.record.lock.duration.ms",
    ),
    at_start(
        f"{_SHARE}::test_limits_for_groups",
        "group.share.max.delivery.count.limit", "group.share.max.partition.max.record.locks",
        "group.share.max.record.lock.duration.ms", "group.share.min.delivery.count.limit",
        "group.share.min.partition.max.record.locks", "group.share.min.record.lock.duration.ms",
    ),
    no_effect("the state of share groups is always kept by the share coordinator", "group.share.persister.class.name"),
    no_effect(_NO_PURGATORY, "share.fetch.purgatory.purge.interval.requests"),
    at_start(
        f"{_SHARE_STATE}::test_snapshots_after_enough_updates",
        "share.coordinator.snapshot.update.records.per.snapshot",
    ),
    at_start(
        f"{_SHARE_STATE}::test_obsolete_records_are_deleted",
        "share.coordinator.cold.partition.snapshot.interval.ms", "share.coordinator.state.topic.prune.interval.ms",
    ),
    at_start(
        f"{_SHARE_STATE}::test_how_the_log_is_read_and_written",
        "share.coordinator.load.buffer.size", "share.coordinator.state.topic.compression.codec",
    ),
    at_start(f"{_SHARE_STATE}::test_writes_that_are_not_replicated_in_time", "share.coordinator.write.timeout.ms"),
    no_effect(
        "the share coordinator writes at once, on the broker's event loop",
        "share.coordinator.append.linger.ms", "share.coordinator.cached.buffer.max.bytes", "share.coordinator.threads",
    ),
)  # fmt: skip

_OTHERS: Final[tuple[Group, ...]] = (
    at_start(f"{_LOG}::test_producers_are_forgotten", "producer.id.expiration.check.interval.ms"),
    live(f"{_LOG}::test_producers_are_forgotten", "producer.id.expiration.ms"),
    live(
        f"{_VERIFICATION}::test_without_verification_nothing_is_asked",
        "transaction.partition.verification.enable",
    ),
    at_start(
        f"{_TRANSACTIONS}::test_open_transactions_time_out",
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
    ),
    at_start(f"{_TRANSACTIONS}::test_the_maximum_timeout", "transaction.max.timeout.ms"),
    at_start(
        f"{_TRANSACTIONS}::test_idle_ids_expire",
        "transaction.remove.expired.transaction.cleanup.interval.ms", "transactional.id.expiration.ms",
    ),
    at_start(f"{_TRANSACTIONS}::test_the_log_is_read_in_pieces", "transaction.state.log.load.buffer.size"),
    no_effect(
        "the versions of InitProducerId that Kafka has released have no two-phase commit",
        "transaction.two.phase.commit.enable",
    ),
    at_start(
        f"{_VERIFICATION}::test_a_batch_waits_for_the_end_of_the_transaction_before",
        "add.partitions.to.txn.retry.backoff.max.ms", "add.partitions.to.txn.retry.backoff.ms",
    ),
    no_effect(
        "tiered storage is not available: all records stay in the log directories",
        "follower.fetch.last.tiered.offset.enable", "log.local.retention.bytes", "log.local.retention.ms",
        "log.remote.copy.lag.bytes", "log.remote.copy.lag.ms",
        "remote.fetch.max.wait.ms", "remote.list.offsets.request.timeout.ms",
        "remote.log.index.file.cache.total.size.bytes", "remote.log.index.file.cache.ttl.ms",
        "remote.log.manager.copier.thread.pool.size", "remote.log.manager.copy.max.bytes.per.second",
        "remote.log.manager.copy.quota.window.num", "remote.log.manager.copy.quota.window.size.seconds",
        "remote.log.manager.expiration.thread.pool.size", "remote.log.manager.fetch.max.bytes.per.second",
        "remote.log.manager.fetch.quota.window.num", "remote.log.manager.fetch.quota.window.size.seconds",
        "remote.log.manager.follower.thread.pool.size", "remote.log.manager.task.interval.ms",
        "remote.log.manager.task.retry.backoff.max.ms", "remote.log.manager.task.retry.backoff.ms",
        "remote.log.manager.task.retry.jitter", "remote.log.manager.thread.pool.size",
        "remote.log.metadata.custom.metadata.max.bytes", "remote.log.metadata.manager.class.name",
        "remote.log.metadata.manager.class.path", "remote.log.metadata.manager.impl.prefix",
        "remote.log.metadata.manager.listener.name", "remote.log.reader.max.pending.tasks", "remote.log.reader.threads",
        "remote.log.storage.manager.class.name", "remote.log.storage.manager.class.path",
        "remote.log.storage.manager.impl.prefix", "remote.log.storage.system.enable",
    ),
    no_effect("Java classes are not available", "client.quota.callback.class"),
    at_start(
        "server/quotas/test_quotas_of_a_node.py::test_a_client_over_its_quota_waits",
        "controller.quota.window.num", "controller.quota.window.size.seconds",
    ),
    no_effect(
        _NO_METRICS,
        "kafka.metrics.polling.interval.secs", "kafka.metrics.reporters", "metric.reporters", "metrics.num.samples",
        "metrics.recording.level", "metrics.sample.window.ms",
    ),
    no_effect("client metrics are not collected", "telemetry.max.bytes"),
)  # fmt: skip

BROKER_EFFECTS: Final[tuple[Group, ...]] = (
    *_NODE,
    *_METADATA,
    *_CONNECTIONS,
    *_LOGS,
    *_REPLICATION,
    *_GROUPS,
    *_OTHERS,
)
