"""The metrics of a broker: traffic, replicas, connections and requests."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.metadata.image.partition import RECOVERING
from klamm.metrics.page import Sample, labels
from klamm.metrics.rates import QUANTILES, quantile
from klamm.metrics.request_samples import request_names
from klamm.metrics.topic_traffic import COLUMNS, TopicTraffic
from klamm.runtime.steps import Work, in_parts
from klamm.server.handlers.api_versions import client_software

if TYPE_CHECKING:
    from klamm.metadata.image.image import MetadataDelta
    from klamm.metrics.page import MetricsPage
    from klamm.metrics.rates import Rates
    from klamm.metrics.request_samples import RequestSamples
    from klamm.server.broker import Broker
    from klamm.server.network.listener import Listener

_RUNNING: Final = 3
_CONNECTIONS_PER_STEP: Final = 100


class BrokerMetrics:
    def __init__(self, broker: Broker, traffic: TopicTraffic, samples: RequestSamples, rates: Rates) -> None:
        self._broker, self._traffic, self._samples, self._rates = broker, traffic, samples, rates
        self._isr_shrinks = self._isr_expands = 0
        self.unclean_elections = 0

    def on_image(self, delta: MetadataDelta) -> None:
        """Count ISR changes of the partitions that this broker leads, and unclean elections of all partitions."""
        if delta.topics is None:
            return
        self._traffic.deleted(topic.name for topic in delta.topics.deleted_topics.values())
        for topic in delta.topics.changed_topics.values():
            before = topic.image.partitions
            if before:
                for index, partition in topic.partition_changes.items():
                    if index not in before:
                        continue
                    former = before[index]
                    if partition.leader_recovery_state == RECOVERING and former.leader_recovery_state != RECOVERING:
                        self.unclean_elections += 1
                    if partition.leader == self._broker.node_id:
                        self._isr_shrinks += len(partition.isr) < len(former.isr)
                        self._isr_expands += len(partition.isr) > len(former.isr)

    def write(self, page: MetricsPage) -> Work[None]:
        yield from self._write_traffic(page)
        yield from self._write_replicas(page)
        yield from self._write_connections(page)
        yield from self._write_requests(page)

    def _write_traffic(self, page: MetricsPage) -> Work[None]:
        broker, by_topic = yield from self._traffic.totals()
        for column, (name, text) in enumerate(COLUMNS):
            samples: list[Sample] = [("", broker[column])]
            # As in Kafka, a topic's error counters appear only after its first error.
            is_rare = name.startswith("failed")
            samples += [
                (labels(topic=topic), totals[column])
                for topic, totals in by_topic.items()
                if totals[column] or not is_rare
            ]
            yield from page.add_many(_both(f"kafka_server_brokertopicmetrics_{name}"), text, samples)
        for name in ("producemessageconversions", "fetchmessageconversions"):
            page.add(_both(f"kafka_server_brokertopicmetrics_{name}"), "klamm never converts batches", 0)

    def _write_replicas(self, page: MetricsPage) -> Work[None]:
        replicas = self._broker.replicas
        led = under_replicated = under_min_isr = at_min_isr = 0
        for part in in_parts(list(replicas), _CONNECTIONS_PER_STEP):
            for partition in part:
                led += 1
                in_sync = len(partition.isr)
                under_replicated += partition.replication is not None and in_sync <= len(
                    partition.replication.followers
                )
                under_min_isr += in_sync < partition.min_insync_replicas
                at_min_isr += in_sync == partition.min_insync_replicas
            yield
        followed = replicas.followed
        name = "kafka_server_replicamanager"
        page.add(f"{name}_leadercount", "Partitions that this broker leads", led)
        page.add(f"{name}_partitioncount", "Partitions with a replica on this broker", led + len(followed))
        page.add(f"{name}_underreplicatedpartitions", "Led partitions with lagging replicas", under_replicated)
        page.add(f"{name}_underminisrpartitioncount", "Led partitions below min.insync.replicas", under_min_isr)
        page.add(f"{name}_atminisrpartitioncount", "Led partitions exactly at min.insync.replicas", at_min_isr)
        page.add(f"{name}_offlinereplicacount", "Replicas in failed log directories", replicas.offline_count)
        page.add(_both(f"{name}_isrshrinks"), "ISR shrinks on this leader", self._isr_shrinks)
        page.add(_both(f"{name}_isrexpands"), "ISR expansions on this leader", self._isr_expands)
        lag = max((p.lag for p in followed), default=0)
        clients = labels(clientId="Replica"), labels(clientid="Replica")  # for Strimzi's and Confluent's exporter rules
        text = "Records that the slowest follower lacks"
        page.add("kafka_server_replicafetchermanager_maxlag", text, [(client, lag) for client in clients])
        fetches = replicas.fetcher_requests
        slowest = min((self._rates.per_second(f"fetcher {key}", n) for key, n in fetches.items()), default=0.0)
        text = "Requests per second of the slowest fetcher"
        page.add("kafka_server_replicafetchermanager_minfetchrate", text, [(client, slowest) for client in clients])
        sessions = self._broker.fetch_sessions
        name = "kafka_server_fetchsessioncache"
        page.add(f"{name}_numincrementalfetchsessions", "Fetch sessions", len(sessions))
        page.add(_both(f"{name}_incrementalfetchsessionevictions"), "Evicted fetch sessions", sessions.evictions)
        page.add("kafka_server_kafkaserver_brokerstate", "3: the broker is running", _RUNNING)

    def _write_connections(self, page: MetricsPage) -> Work[None]:
        listeners = self._broker.listeners.all
        counts = [(each.name, each.connection_count, each.accepted_count) for each in listeners]
        created = [(name, self._rates.per_second(f"created {name}", accepted)) for name, _, accepted in counts]
        closed = [
            (name, self._rates.per_second(f"closed {name}", accepted - count)) for name, count, accepted in counts
        ]
        for name, text, rows in (
            ("connection_count", "Open connections", [(name, float(count)) for name, count, _ in counts]),
            ("connection_creation_rate", "New connections per second", created),
            ("connection_close_rate", "Closed connections per second", closed),
        ):
            samples = [(labels(listener=listener, networkProcessor=0), value) for listener, value in rows]
            page.add(f"kafka_server_socket_server_metrics_{name}", text, samples)
            samples = [(labels(listener=listener, network_processor=0), value) for listener, value in rows]
            page.add(f"kafka_server_socketservermetrics_{name}", text, samples)
        software: dict[tuple[str, str, str], int] = {}
        for listener in listeners:
            yield from _count_software(listener, software)
        rows_by_software = [
            (
                labels(
                    client_software_name=name,
                    client_software_version=version,
                    listener=listener_name,
                    network_processor=0,
                ),
                float(count),
            )
            for (listener_name, name, version), count in software.items()
        ]
        page.add("kafka_server_socketservermetrics_connections", "Connections by client", rows_by_software)
        blocked = [(labels(listener=each.name), 100.0 if each.is_paused else 0.0) for each in listeners]
        text = "100 while the limit of connections is reached"
        page.add("kafka_network_acceptor_acceptorblockedpercent", text, blocked)

    def _write_requests(self, page: MetricsPage) -> Work[None]:
        samples = self._samples
        samples.settle()
        counts: dict[tuple[str, int], int] = {}
        for (key, version, by_follower), count in self._broker.request_counts.by_key.items():
            for name in request_names(key, by_follower=by_follower):
                counts[name, version] = counts.get((name, version), 0) + count.requests
        base = "kafka_network_requestmetrics"
        rows = [(labels(request=name, version=version), float(number)) for (name, version), number in counts.items()]
        page.add(_both(f"{base}_requests"), "Requests by API and version", rows)
        failed: dict[str, int] = {}
        rows = []
        for (name, error), number in samples.errors.items():
            failed[name] = failed.get(name, 0) + number
            rows.append((labels(error=error, request=name), float(number)))
        rows += [
            (labels(error="NONE", request=name), float(max(number - failed.get(name, 0), 0)))
            for name, number in samples.requests().items()
        ]
        page.add(_both(f"{base}_errors"), "Responses by error code", rows)
        yield
        local: list[Sample] = []
        remote: list[Sample] = []
        total: list[Sample] = []
        nothing: list[Sample] = []
        for name, times in list(samples.times.items()):  # copied, because requests are served between steps
            for values, out in ((times.local, local), (times.remote, remote), (times.total, total)):
                ordered = sorted(values)
                out += [(labels(quantile=q, request=name), quantile(ordered, share)) for q, share in QUANTILES]
            nothing += [(labels(quantile=q, request=name), 0.0) for q, _ in QUANTILES]
            yield
        page.add(f"{base}_totaltimems", "Milliseconds from a request to its response", total)
        page.add(f"{base}_localtimems", "Milliseconds in the handler", local)
        page.add(f"{base}_remotetimems", "Milliseconds of waiting for records, replicas or a commit", remote)
        for name in ("requestqueuetimems", "responsequeuetimems", "responsesendtimems"):
            page.add(f"{base}_{name}", "0, as klamm has no such queue", nothing)
        for name in ("requestqueuesize", "responsequeuesize"):
            page.add(f"kafka_network_requestchannel_{name}", "0, as klamm has no such queue", 0)


def _both(name: str) -> tuple[str, str]:
    """Return a counter's two names: the one that Strimzi's JMX exporter rules produce, and the one from Confluent's."""
    return f"{name}_total", f"{name}persec"


def _count_software(listener: Listener, counts: dict[tuple[str, str, str], int]) -> Work[None]:
    """Add a listener's connections to `counts`, keyed by listener name, client software name and version."""
    for part in in_parts(listener.connections, _CONNECTIONS_PER_STEP):
        greetings: dict[tuple[int, bytes] | None, int] = {}
        for connection in part:
            greetings[connection.greeting] = greetings.get(connection.greeting, 0) + 1
        for greeting, count in greetings.items():
            name, version = client_software(greeting)
            key = (listener.name, name or "unknown", version or "unknown")
            counts[key] = counts.get(key, 0) + count
        yield
