"""Resolves a JSON Schema's `$ref`s for the registry, with `referencing`.

Schemas in registries often mix drafts, such as `$defs` or `id` in draft 7. So the identifiers of all drafts count.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import cache, cached_property
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import urljoin

from klamm.schemas.parsed import InvalidSchemaError

if TYPE_CHECKING:
    from referencing import Registry, Specification

    from klamm.schemas.json_schema.node import Node

MAPS_OF_SCHEMAS: Final = frozenset({"$defs", "definitions", "dependentSchemas", "patternProperties", "properties"})
_WITH_DATA: Final = frozenset({"const", "default", "enum", "examples"})
_ID_LENGTH_MAX: Final = 10_000
"""The length to which `$id` is truncated. A long `$id` is costly, because it is joined with every reference."""


class Documents:
    """Resolves `$ref`s for the schema `root`. `others` maps the names of its registry references to their documents."""

    def __init__(self, root: Any, others: Mapping[str, Documents]) -> None:
        self.root, self._others = root, others
        self.id = _id_of(root)
        self.nodes: dict[int, Node] = {}
        """The nodes of the subschemas to which a `$ref` has led, by `id()`."""

    def find(self, holder: Mapping[str, Any]) -> tuple[Any, Documents]:
        """Return the target of a subschema's `$ref`, and the document that contains it. Raises InvalidSchemaError."""
        from referencing.exceptions import Unresolvable

        reference = holder["$ref"]
        address, _, fragment = reference.partition("#")
        reason = "neither this schema nor its references have it"
        for owner, url in self._resources_for(holder, address):
            with suppress(Unresolvable, TypeError, ValueError):  # the last two for a pointer into a scalar or a list
                return owner._registry.resolver(url).lookup(f"#{fragment}").contents, owner
            reason = "there is no such part" if fragment.startswith("/") else "there is no such anchor"
        raise InvalidSchemaError(f"{reference} refers to nothing: {reason}")

    def has(self, holder: Mapping[str, Any]) -> bool:
        """Return whether the document that a `$ref` names is known. Its fragment may still point to nothing."""
        return any(self._resources_for(holder, holder["$ref"].partition("#")[0]))

    def url_of(self, address: str) -> str:
        return _join(self.id, address)

    def _resources_for(self, holder: Mapping[str, Any], address: str) -> Iterator[tuple[Documents, str]]:
        """Yield each document that an address can mean, with the URL inside it, which is "" for the whole document.

        The nearest `$id` is the base. The root's is the second choice, because generators give each part an `$id`.
        """
        for base in dict.fromkeys((self._bases.get(id(holder), self.id), self.id)):
            url = _join(base, address) if address else base
            if url == self.id:
                yield self, ""
            elif other := self._others.get(address) or self._by_url.get(url):
                yield other, ""
            elif url in self._registry:
                yield self, url
            elif "//json-schema.org/" in url and (metaschema := _metaschemas().get(url)):
                yield metaschema, ""

    @cached_property
    def _by_url(self) -> dict[str, Documents]:
        others = reversed([*self._others.items()])
        return {url: document for name, document in others for url in (_join(self.id, name), document.id)}

    @cached_property
    def _specification(self) -> Specification[Any]:
        version = self.root.get("$schema") if isinstance(self.root, dict) else None
        return _specification(is_id_beside_ref_used="/draft/20" in str(version))

    @cached_property
    def _bases(self) -> dict[int, str]:
        """The base URL of each subschema with a `$ref`, by `id()`."""
        bases = {}
        waiting = [(self.root, self.id)]
        while waiting:
            schema, base = waiting.pop()
            if isinstance(schema, dict) and "$ref" in schema:
                bases[id(schema)] = base
            for inner in _subschemas(schema):
                own = self._specification.id_of(inner)
                waiting.append((inner, base if own is None else _join(base, own)))
                if len(waiting[-1][1]) > 2 * _ID_LENGTH_MAX:
                    raise InvalidSchemaError("Invalid JSON Schema: its nested identifiers are too long")
        return bases

    @cached_property
    def _registry(self) -> Registry[Any]:
        from referencing import Registry

        root = self._specification.create_resource(self.root)
        try:
            registry: Registry[Any] = Registry().with_resource("", root).crawl()
        except (AttributeError, TypeError, ValueError) as error:  # a part with its own `$schema` is read strictly
            raise InvalidSchemaError(f"Invalid JSON Schema: its identifiers cannot be read: {error}") from None
        return registry


@cache
def _specification(*, is_id_beside_ref_used: bool) -> Specification[Any]:
    from referencing import Anchor, Specification

    def id_of(schema: Any) -> str | None:
        address = _id_of(schema).partition("#")[0]
        return address if address and (is_id_beside_ref_used or "$ref" not in schema) else None

    def anchors_in(specification: Specification[Any], schema: Any) -> Iterator[Anchor[Any]]:
        if isinstance(schema, dict):
            for name in schema.get("$anchor"), schema.get("$dynamicAnchor"), _id_of(schema).partition("#")[2]:
                if name and isinstance(name, str):
                    yield Anchor(name=name, resource=specification.create_resource(schema))  # type: ignore[call-arg]

    return Specification(
        name="any draft",
        id_of=id_of,
        subresources_of=_subschemas,
        anchors_in=anchors_in,  # type: ignore[call-arg]
        maybe_in_subresource=lambda segments, resolver, subresource: resolver,
    )


@cache
def _metaschemas() -> dict[str, Documents]:
    from jsonschema_specifications import REGISTRY  # type: ignore[import-untyped]

    return {url: Documents(REGISTRY.contents(url), {}) for url in REGISTRY}


def _subschemas(schema: Any) -> Iterator[dict[str, Any]]:
    """Yield the objects in a schema that can be schemas. They may be under an unknown keyword, such as `components`."""
    for name, value in schema.items() if isinstance(schema, dict) else ():
        if name in MAPS_OF_SCHEMAS and isinstance(value, dict):
            value = list(value.values())
        if name not in _WITH_DATA:
            yield from (item for item in (value if isinstance(value, list) else [value]) if isinstance(item, dict))


def _join(base: str, url: str) -> str:
    try:
        return urljoin(base, url)
    except ValueError:  # not a URL
        return url


def _id_of(tree: Any) -> str:
    value = (tree.get("$id") or tree.get("id")) if isinstance(tree, dict) else None
    return value.removesuffix("#")[:_ID_LENGTH_MAX] if isinstance(value, str) else ""
