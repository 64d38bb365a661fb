"""The HTTP service that serves `/metrics`."""

from __future__ import annotations

import logging
from functools import partial
from importlib.resources import files
from typing import TYPE_CHECKING, Final, cast

from klamm.http.content_encoding import GZIP, accepts_gzip, gzip_stream
from klamm.http.message import Response, text_response
from klamm.metrics.broker_metrics import BrokerMetrics
from klamm.metrics.controller_metrics import ControllerMetrics
from klamm.metrics.coordinator_metrics import CoordinatorMetrics
from klamm.metrics.http_metrics import write_http, write_registry
from klamm.metrics.page import OPEN_METRICS, TEXT, MetricsPage
from klamm.metrics.partition_metrics import PartitionMetrics
from klamm.metrics.process_metrics import ProcessMetrics
from klamm.metrics.rates import Rates
from klamm.metrics.request_samples import RequestSamples
from klamm.metrics.topic_traffic import TopicTraffic
from klamm.runtime.steps import Scope
from klamm.server.http_services import HttpService
from klamm.server.security.permissions import CLUSTER, Operation, Resource

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from klamm.http.message import Request
    from klamm.http.streamed_body import StreamedBody
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.registry.service import RegistryService
    from klamm.runtime.reply import Reply
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker
    from klamm.server.replication.partition import Partition

log = logging.getLogger(__name__)

_DASHBOARD: Final = "/metrics/grafana.json"
_STREAMED_FROM: Final = 2000
"""The number of partitions above which the response is streamed instead of buffered."""


class MetricsService(HttpService):
    """Serves the metrics. `services` holds the other HTTP services by name, and their metrics are served too."""

    title = "metrics"
    paths = frozenset({"metrics"})

    def __init__(self, broker: Broker, services: Mapping[str, HttpService]) -> None:
        self._broker, self._others = broker, services
        self._steps = Scope(broker.runtime.steps)
        self._rates = Rates(broker.clock)
        self._traffic = TopicTraffic(broker.replicas)
        self._samples = RequestSamples(broker)
        self._of_broker = BrokerMetrics(broker, self._traffic, self._samples, self._rates)
        self._of_controller = ControllerMetrics(broker, self._rates)
        self._of_process = ProcessMetrics(broker.clock, self._rates)

    async def start(self, image: MetadataImage) -> None:
        self._of_controller.begin()

    async def open(self) -> None:
        self._samples.begin()
        self._of_process.begin()

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        self._of_broker.on_image(delta)

    def on_leadership(self, partition: Partition, leads: bool) -> None:
        if not leads:
            self._traffic.resigned(partition)

    async def stop(self) -> None:
        self._samples.close()
        self._of_process.close()
        self._steps.close()

    def needs(self, request: Request) -> Sequence[tuple[Operation, Resource]]:
        return ((Operation.DESCRIBE, CLUSTER),)

    def respond(self, request: Request) -> Response | Reply[Response]:
        path = request.path.rstrip("/")
        if path not in ("/metrics", _DASHBOARD):
            return text_response(404, f"{request.path} is not served here; the metrics are at /metrics")
        if request.method not in ("GET", "HEAD"):
            return text_response(405, "only GET is supported")._replace(headers=[("Allow", "GET, HEAD")])
        if path == _DASHBOARD:
            return Response(200, files("klamm.metrics").joinpath("grafana.json").read_bytes(), "application/json")
        is_open_metrics = "application/openmetrics-text" in request.headers.get("accept", "").lower()
        is_compressed = accepts_gzip(request.headers.get("accept-encoding", ""))
        headers = [("Vary", "Accept, Accept-Encoding"), *([("Content-Encoding", GZIP)] if is_compressed else [])]
        response = Response(200, b"", OPEN_METRICS if is_open_metrics else TEXT, headers)
        write_page = partial(self._write_page, is_open_metrics, is_compressed)
        if self._broker.replicas.count > _STREAMED_FROM:

            def stream(body: StreamedBody) -> None:
                self._steps.begin(self._stream(write_page(partial(_send, body)), body))

            return response._replace(stream=stream)
        pieces: list[bytes] = []
        return self._steps.begin(self._respond(write_page(pieces.append), pieces, response))

    def _respond(self, writing: Work[None], pieces: list[bytes], response: Response) -> Work[Response]:
        yield from writing
        return response._replace(body=b"".join(pieces))

    def _stream(self, writing: Work[None], body: StreamedBody) -> Work[None]:
        try:
            yield from writing
            body.close()
        except Exception:
            log.exception("a page of metrics is incomplete")
        finally:
            body.abort()  # does nothing after close()

    def _write_page(
        self, is_open_metrics: bool, is_compressed: bool, write: Callable[[bytes], Reply[None] | None]
    ) -> Work[None]:
        if not is_compressed:
            return (yield from self._write(MetricsPage(write, is_open_metrics=is_open_metrics)))
        gzip = gzip_stream()
        yield from self._write(MetricsPage(lambda data: write(gzip.compress(data)), is_open_metrics=is_open_metrics))
        write(gzip.flush())

    def _write(self, page: MetricsPage) -> Work[None]:
        broker = self._broker
        self._of_process.write(page)
        yield
        yield from self._of_broker.write(page)
        yield from self._of_controller.write(page, self._of_broker.unclean_elections)
        yield from CoordinatorMetrics(broker).write(page)
        if "registry" in self._others:
            write_registry(page, cast("RegistryService", self._others["registry"]), self._rates)
        if "rest" in self._others:
            write_http(page, "kafka_rest", self._others["rest"], self._rates)
        yield from PartitionMetrics(broker).write(page)
        page.end()


def _send(body: StreamedBody, data: bytes) -> Reply[None] | None:
    body.write(data)
    return body.drained()
