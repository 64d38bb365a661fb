"""DescribeConfigs v1-4: return the settings of topics, brokers, groups and client metrics subscriptions.

A request that names no keys gets all settings. v1 adds each setting's synonyms and source (KIP-226). v3 adds its type
and documentation (KIP-569).
"""

from __future__ import annotations

from typing import Any, Final

from klamm.kproto import errors
from klamm.kproto.codec import EncodedElements, encode_struct
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResponse
from klamm.kproto.request import RequestContext
from klamm.metadata.controller.topic_names import invalid_name_reason
from klamm.metadata.image.image import (
    BROKER_RESOURCE,
    GROUP_RESOURCE,
    TOPIC_RESOURCE,
    MetadataImage,
)
from klamm.runtime.steps import Work, in_parts
from klamm.server.broker import Broker
from klamm.server.config import log_levels
from klamm.server.config.broker_changes import BROKER_LOGGER_RESOURCE, check_own_id
from klamm.server.config.config_rules import KINDS
from klamm.server.config.describe import (
    DYNAMIC_BROKER_LOGGER_CONFIG,
    STATIC_BROKER_CONFIG,
    ConfigEntry,
    describe_all,
    describe_default_broker,
    documentation_of,
)
from klamm.server.network.responses import RESPONSE_BYTES_MAX, too_large

Result = DescribeConfigsResponse.DescribeConfigsResult
Entry = Result.DescribeConfigsResourceResult
Requested = DescribeConfigsRequest.DescribeConfigsResource

_NO_TYPE = 0


_RESOURCES_PER_STEP: Final = 64
_KEYS_MAX: Final = 1024
"""The maximum number of requested config keys for which a resource's encoded result is still cached."""
_DESCRIBED = frozenset((*KINDS, BROKER_LOGGER_RESOURCE))


def handle(broker: Broker, context: RequestContext, request: DescribeConfigsRequest) -> Work[DescribeConfigsResponse]:
    image = broker.metadata.image
    encoder = _ConfigEncoder(broker, image, request, context.api_version)
    for part in in_parts(request.resources, _RESOURCES_PER_STEP):
        if any(requested.resource_type not in _DESCRIBED for requested in part):
            raise KafkaError(errors.INVALID_REQUEST)
        yield
    results: list[Any] = []
    size_bytes = 0
    for requested in request.resources:
        result = Result(
            error_code=errors.NONE,
            error_message="",
            resource_type=requested.resource_type,
            resource_name=requested.resource_name,
            configs=[],
        )
        results.append(result)
        if not len(results) % _RESOURCES_PER_STEP:
            yield
        try:
            configs: Any = yield from encoder.configs(requested)
            result.configs = configs
        except KafkaError as error:
            result.error_code = error.code
            # Kafka has a message for invalid names only, none for topics that do not exist.
            if error.code != errors.UNKNOWN_TOPIC_OR_PARTITION:
                result.error_message = error.message
        else:
            size_bytes += configs.size_bytes
            if size_bytes > RESPONSE_BYTES_MAX:
                raise too_large()
    return DescribeConfigsResponse(results=results)


class _ConfigEncoder:
    """Encodes the configs of the resources in one request. Topics with equal overrides share one encoding."""

    def __init__(self, broker: Broker, image: MetadataImage, request: DescribeConfigsRequest, version: int) -> None:
        self._broker, self._image, self._request, self._version = broker, image, request, version
        self._known: dict[tuple[object, ...], EncodedElements] = {}

    def configs(self, requested: Requested) -> Work[Any]:
        """Return the encoded configs of a resource. Raises KafkaError."""
        _check(self._broker, self._image, requested)
        kind, names = requested.resource_type, requested.configuration_keys
        if kind != TOPIC_RESOURCE or (names and len(names) > _KEYS_MAX):
            return (yield from self._encode(requested))
        overrides = self._image.config(kind, requested.resource_name)
        key = tuple(names or ()), *sorted(overrides.items())
        encoded = self._known.get(key)
        if encoded is None:
            encoded = self._known[key] = yield from self._encode(requested)
        return encoded

    def _encode(self, requested: Requested) -> Work[EncodedElements]:
        names: set[str] = set()
        for part in in_parts(requested.configuration_keys or (), _KEYS_MAX):
            names.update(part)
            yield
        kind = KINDS.get(requested.resource_type)
        encoded = EncodedElements()
        for entry in _describe(self._broker, self._image, requested, names):
            row = _shape(entry, self._request.include_synonyms)
            row.documentation = "" if kind is None else None  # it is empty, not null, for loggers
            if self._request.include_documentation and kind is not None:
                row.documentation = documentation_of(kind, entry.name)
            encoded.add(1, encode_struct(DescribeConfigsResponse, row, self._version))
        encoded.join()
        yield
        return encoded


def _check(broker: Broker, image: MetadataImage, requested: Requested) -> None:
    """Raise KafkaError if the resource name is invalid or the resource does not exist."""
    kind, name = requested.resource_type, requested.resource_name
    if kind == TOPIC_RESOURCE:
        reason = invalid_name_reason(name)
        if reason is not None:
            raise KafkaError(errors.INVALID_TOPIC_EXCEPTION, reason)
        if name not in image.topics.by_name:
            raise KafkaError(errors.UNKNOWN_TOPIC_OR_PARTITION)
    elif kind == BROKER_RESOURCE:
        if name:
            check_own_id(broker, name, "Broker", "Unexpected broker id, expected {} or empty string, but received {}")
    elif kind == BROKER_LOGGER_RESOURCE:
        if not name:
            raise KafkaError(errors.INVALID_REQUEST, "Broker id must not be empty")
        check_own_id(broker, name, "Broker", "Unexpected broker id, expected {} but received {}")
    elif not name:
        what = "Group" if kind == GROUP_RESOURCE else "Client metrics subscription"
        raise KafkaError(errors.INVALID_REQUEST, f"{what} name must not be empty")


def _describe(broker: Broker, image: MetadataImage, requested: Requested, names: set[str]) -> list[ConfigEntry]:
    kind, name = requested.resource_type, requested.resource_name
    if kind == BROKER_LOGGER_RESOURCE:
        return _loggers(broker, names)
    layers = broker.settings.layers(image, kind, name)
    if kind == BROKER_RESOURCE and not name:
        return describe_default_broker(layers, names)
    entries = describe_all(KINDS[kind], layers, names)
    if kind == BROKER_RESOURCE:
        return [*entries, *_registry(broker, names)]
    return entries


def _registry(broker: Broker, names: set[str]) -> list[ConfigEntry]:
    """Tell klamm's commands where the Schema Registry is. Kafka lacks these keys, so a request must name them."""
    port = broker.registry_port
    is_open = port is not None and not port.is_protected
    values = {"klamm.registry.url": "" if port is None else port.url, "klamm.registry.open": str(is_open).lower()}
    return [
        ConfigEntry(name, value, STATIC_BROKER_CONFIG, _NO_TYPE, False, True, ())
        for name, value in values.items()
        if name in names
    ]


def _loggers(broker: Broker, names: set[str]) -> list[ConfigEntry]:
    """Describe this node's log levels (KIP-412). As in Kafka, they have neither a type nor synonyms."""
    return [
        ConfigEntry(name, level, DYNAMIC_BROKER_LOGGER_CONFIG, _NO_TYPE, False, False, ())
        for name, level in log_levels.loggers(broker).items()
        if not names or name in names
    ]


def _shape(entry: ConfigEntry, include_synonyms: bool) -> Entry:
    row = Entry(
        name=entry.name,
        value=entry.value,
        read_only=entry.read_only,
        config_source=entry.source,
        is_sensitive=entry.is_sensitive,
        config_type=entry.type,
    )
    if include_synonyms:
        row.synonyms = [
            Entry.DescribeConfigsSynonym(name=s.name, value=s.value, source=s.source) for s in entry.synonyms
        ]
    return row
