"""Helpers that all resources of API version 3 share, for building links, resource names and lists."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, Final, TypeVar
from urllib.parse import quote

from klamm.rest.call import RestCall
from klamm.rest.errors import RestError
from klamm.rest.values import Json
from klamm.runtime.steps import in_parts

if TYPE_CHECKING:
    from klamm.metadata.image.cluster import BrokerRegistration
    from klamm.metadata.image.topics import TopicImage
    from klamm.runtime.steps import Work

T = TypeVar("T")

_ROWS_PER_STEP: Final = 100


class Links:
    """Builds v3 URLs and resource names. The constructor raises RestError if the path names another cluster."""

    def __init__(self, call: RestCall) -> None:
        self.cluster_id = call.cluster.broker.cluster_id
        wanted = call.path.get("cluster", self.cluster_id)
        if wanted != self.cluster_id:
            raise RestError(404, f"Cluster {wanted} cannot be found; this one is {self.cluster_id}")
        self.root = f"{call.base_url}/v3/clusters"

    def url(self, *segments: object) -> str:
        return "/".join([self.root, self.cluster_id, *(quote(str(segment), safe="") for segment in segments)])

    def related(self, *segments: object) -> Json:
        return {"related": self.url(*segments)}

    def resource(self, kind: str, path: Iterable[object], name: str, fields: Json) -> Json:
        """Build a resource object. `name` is the suffix of its resource name, such as `/topic=orders`."""
        metadata = {"self": self.url(*path), "resource_name": f"crn:///kafka={self.cluster_id}{name}"}
        return {"kind": kind, "metadata": metadata, "cluster_id": self.cluster_id, **fields}

    def listing(self, kind: str, path: Iterable[object], rows: list[Any]) -> Json:
        return {"kind": kind, "metadata": {"self": self.url(*path), "next": None}, "data": rows}


def rows_of(items: Iterable[T], row: Callable[[T], Json]) -> Work[list[Json]]:
    """Convert each of `items` to a JSON object by calling `row`, yielding to the event loop between chunks."""
    rows: list[Json] = []
    for part in in_parts(items, _ROWS_PER_STEP):
        rows += map(row, part)
        yield
    return rows


def existing_topic(call: RestCall) -> TopicImage:
    """Return the topic named in the path.

    If the topic does not exist, raise RestError with the error code of API v3, which differs from that of v2.
    """
    topic = call.find_topic()
    if topic is None:
        raise RestError(40403, "This server does not host this topic-partition.")
    return topic


def existing_broker(call: RestCall) -> BrokerRegistration:
    """Return the broker named in the path. Raises RestError if it does not exist."""
    broker = call.cluster.image.cluster.brokers.get(call.number("broker"))
    if broker is None:
        raise RestError(404, f"Broker {call.number('broker')} cannot be found.")
    return broker
