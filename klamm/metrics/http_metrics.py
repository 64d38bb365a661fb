"""The metrics of the Schema Registry and the REST API, with the names of Confluent's servers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.metrics.page import labels
from klamm.metrics.rates import quantile

if TYPE_CHECKING:
    from klamm.metrics.page import MetricsPage
    from klamm.metrics.rates import Rates
    from klamm.registry.service import RegistryService
    from klamm.server.http_services import HttpService

_KINDS: Final = ("avro", "json", "protobuf")


def write_http(page: MetricsPage, name: str, service: HttpService, rates: Rates) -> None:
    """Write an HTTP service's request and connection metrics, with `name` as their prefix."""
    usage = service.usage
    rate = rates.per_second(name, usage.requests)
    page.add(f"{name}_jersey_metrics_request_rate", "Requests per second", rate)
    latency = quantile(sorted(usage.recent_ms), 0.99)
    page.add(f"{name}_jersey_metrics_request_latency_99", "The 99th percentile in milliseconds", latency)
    if usage.server is None:
        return
    accepted, is_open = usage.server.accepted_count, usage.server.connection_count
    page.add(f"{name}_jetty_metrics_connections_active", "Open connections to the port", is_open)
    for end, total in (("opened", accepted), ("accepted", accepted), ("closed", accepted - is_open)):
        rate = rates.per_second(f"{name} {end}", total)
        page.add(f"{name}_jetty_metrics_connections_{end}_rate", "Connections per second", rate)


def write_registry(page: MetricsPage, service: RegistryService, rates: Rates) -> None:
    name = "kafka_schema_registry"
    write_http(page, name, service, rates)
    counts = service.schema_counts()
    page.add(f"{name}_master_slave_role", "1 on the primary", counts is not None)
    if counts is None:
        return
    all_versions, soft_deleted = counts
    page.add(f"{name}_registered_count", "Versions of all subjects", sum(all_versions.values()))
    created = [(labels(schema_type=kind), float(all_versions.get(kind.upper(), 0))) for kind in _KINDS]
    deleted = [(labels(schema_type=kind), float(soft_deleted.get(kind.upper(), 0))) for kind in _KINDS]
    left = [(label, value - gone) for (label, value), (_, gone) in zip(created, deleted, strict=True)]
    page.add(f"{name}_schemas", "Versions by type", left)
    page.add(f"{name}_schemas_created", "Versions by type, deleted ones included", created)
    page.add(f"{name}_schemas_deleted", "Soft-deleted versions by type", deleted)
