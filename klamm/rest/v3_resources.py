"""What the resources of version 3 have in common: links, names and lists."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any
from urllib.parse import quote

from klamm.rest.call import Call
from klamm.rest.errors import RestError
from klamm.rest.values import Json


class Links:
    """Addresses and resource names in the cluster of this broker."""

    def __init__(self, call: Call) -> None:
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
        """`name`: the end of the resource name, such as `/topic=orders`."""
        metadata = {"self": self.url(*path), "resource_name": f"crn:///kafka={self.cluster_id}{name}"}
        return {"kind": kind, "metadata": metadata, "cluster_id": self.cluster_id, **fields}

    def listing(self, kind: str, path: Iterable[object], rows: list[Any]) -> Json:
        return {"kind": kind, "metadata": {"self": self.url(*path), "next": None}, "data": rows}
