"""Documentation of the broker keys of `tables/broker_node.py`, one sentence each.

Imported only when documentation is requested.
"""

from __future__ import annotations

from typing import Final

NODE_DOCS: Final[dict[str, str]] = {
    "alter.config.policy.class.name": "Class that allows or rejects changes of settings.",
    "authorizer.class.name": "Class that authorizes requests; without one, every request is allowed.",
    "auto.create.topics.enable": "Whether a request for a topic that does not exist creates it.",
    "background.threads": "Number of threads for housekeeping tasks.",
    "broker.heartbeat.interval.ms": "Interval of heartbeats from brokers to the controller.",
    "broker.id": "The older name of node.id. If both are set, they must be equal.",
    "broker.rack": "Rack or zone of this broker, for the distribution of replicas and fetches from the nearest one.",
    "broker.session.timeout.ms": "Time without a heartbeat after which the controller fences a broker.",
    "config.providers": "Names of providers for values of the form ${provider:path:key}.",
    "controlled.shutdown.enable": "Whether a broker hands over leadership to other brokers before it stops.",
    "controller.listener.names": "Names of the listeners for controllers. Brokers use the first one.",
    "controller.performance.always.log.threshold.ms": "Duration beyond which controller events are always logged.",
    "controller.performance.sample.period.ms": (
        "Interval at which the controller logs a summary of its events' performance."
    ),
    "controller.quorum.append.linger.ms": "How long the quorum leader collects metadata records before a write.",
    "controller.quorum.auto.join.enable": "Whether a controller joins the voters of the quorum automatically.",
    "controller.quorum.bootstrap.servers": (
        "Addresses of controllers, as host:port, for the first contact with the metadata quorum."
    ),
    "controller.quorum.election.backoff.max.ms": "Maximum delay before another election.",
    "controller.quorum.election.timeout.ms": "How long a candidate waits for votes before it starts another election.",
    "controller.quorum.fetch.max.bytes": "Maximum size of a fetch response from the metadata log.",
    "controller.quorum.fetch.snapshot.max.bytes": "Maximum size of a response with a part of a metadata snapshot.",
    "controller.quorum.fetch.timeout.ms": (
        "A voter that cannot fetch from the leader for this long becomes a candidate, and a leader without fetches "
        "from a majority resigns."
    ),
    "controller.quorum.request.timeout.ms": "Timeout of requests between nodes of the quorum.",
    "controller.quorum.retry.backoff.ms": "Delay before a failed quorum request is retried.",
    "controller.quorum.voters": (
        "A static set of voters, as id@host:port entries; empty if the voters are in the metadata."
    ),
    "controller.socket.timeout.ms": "Timeout of requests from brokers to the controller.",
    "create.topic.policy.class.name": "Class that allows or rejects the creation of topics.",
    "klamm.lenient": "Whether requests may succeed where Kafka makes a client retry or do without.",
    "delete.topic.enable": "Whether topics can be deleted.",
    "early.start.listeners": (
        "Listeners that open before the authorizer is ready. By default the controller listeners."
    ),
    "initial.broker.registration.timeout.ms": "Maximum time for the registration of a broker at its start.",
    "internal.metadata.delete.delay.millis": (
        "Delay between marking a metadata segment or snapshot as deleted and deleting its file."
    ),
    "internal.metadata.log.segment.bytes": (
        "Maximum size of a segment of the metadata log, for tests with very small ones."
    ),
    "internal.metadata.max.batch.size.in.bytes": "Maximum size of a record batch in the metadata log.",
    "metadata.log.dir": "Directory of the metadata log. The default is the first log directory.",
    "metadata.log.max.record.bytes.between.snapshots": (
        "Size of new metadata records after which a snapshot is written."
    ),
    "metadata.log.max.snapshot.interval.ms": (
        "Time after which a snapshot is written if there are new metadata records; 0 disables this."
    ),
    "metadata.log.segment.bytes": "Maximum size of a segment of the metadata log.",
    "metadata.log.segment.ms": (
        "Age at which a new segment of the metadata log is started, even if the current one is not full."
    ),
    "metadata.max.idle.interval.ms": (
        "Time without writes after which the active controller appends a no-op record; 0 disables this."
    ),
    "metadata.max.retention.bytes": (
        "Maximum total size of the metadata log and its snapshots. Beyond it, the oldest ones are deleted."
    ),
    "metadata.max.retention.ms": "Age at which metadata log segments and snapshots are deleted.",
    "node.id": "Id of this node, unique among all brokers and controllers of the cluster.",
    "num.io.threads": "Number of threads that handle requests, including disk I/O.",
    "process.roles": "Roles of this node: broker, controller, or both.",
    "request.timeout.ms": "Timeout of requests from this node to others.",
    "server.max.startup.time.ms": "Maximum duration of a start. Beyond it, the node stops.",
    "unstable.api.versions.enable": "Whether API versions in development are available.",
    "unstable.feature.versions.enable": "Whether feature levels in development are available.",
}
