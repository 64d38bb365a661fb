"""Computes effective settings from a node's static configuration and the dynamic settings in a metadata image."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from klamm.log.log_config import LogConfig
from klamm.metadata.image.image import BROKER_RESOURCE, GROUP_RESOURCE, TOPIC_RESOURCE, MetadataImage
from klamm.server.config.keys import Value
from klamm.server.config.layers import Layers, group_values, topic_values

if TYPE_CHECKING:
    from klamm.server.config.broker_config import BrokerConfig


class Settings:
    """Looks up the effective broker, topic and group settings on one node."""

    def __init__(self, config: BrokerConfig, node_id: int) -> None:
        self._config = config
        self._node = str(node_id)
        self._last_topic: tuple[Layers, dict[str, Value | None]] | None = None
        """The last result of `topic`, cached with the layers that it was computed from.

        One entry is enough, because a topic's partitions are looked up consecutively and most topics have equal
        settings.
        """
        self._last_log: tuple[Mapping[str, Value | None], LogConfig] | None = None
        """The last result of `log_config`, cached with the values that it was computed from."""
        self.always_compacted: set[str] = set()
        """The topics that are compacted whatever their `cleanup.policy` says.

        They hold the state of a service, which retention must not delete.
        """

    def layers(self, image: MetadataImage, resource_type: int, name: str, broker: str | None = None) -> Layers:
        """Return the layers of settings for one resource. Pass `broker` to use another broker's dynamic settings."""
        resource: Mapping[str, str] = {} if resource_type == BROKER_RESOURCE else image.config(resource_type, name)
        return self._config.layers(
            resource,
            image.config(BROKER_RESOURCE, ""),
            image.config(BROKER_RESOURCE, self._node if broker is None else broker),
        )

    def texts(self, image: MetadataImage) -> Mapping[str, str]:
        """Return this node's unparsed settings, including the dynamic ones."""
        layers = self.layers(image, BROKER_RESOURCE, "")
        return {**layers.static, **layers.dynamic_default, **layers.dynamic_broker}

    def broker(self, image: MetadataImage, name: str) -> Value | None:
        """Return the effective value of a broker setting."""
        return self.layers(image, BROKER_RESOURCE, self._node).broker_value(name)

    def topic(self, image: MetadataImage, topic: str) -> dict[str, Value | None]:
        """Return all effective settings of a topic. The result is cached, so do not modify it."""
        layers = self.layers(image, TOPIC_RESOURCE, topic)
        last_layers, values = self._last_topic or (None, None)
        if values is None or last_layers != layers:
            values = topic_values(layers)
            self._last_topic = layers, values
        return values

    def log_config(self, image: MetadataImage, topic: str) -> LogConfig:
        """Return the log configuration for a topic's partitions. It is immutable, so they can share it."""
        values = self.topic(image, topic)
        if topic in self.always_compacted:
            return LogConfig({**values, "cleanup.policy": "compact"})
        last_values, config = self._last_log or (None, None)
        if config is None or last_values is not values:
            config = LogConfig(values)
            self._last_log = values, config
        return config

    def min_insync_replicas(self, image: MetadataImage, topic: str) -> int:
        value = self.topic(image, topic)["min.insync.replicas"]
        assert isinstance(value, int)
        return value

    def group(self, image: MetadataImage, group_id: str) -> dict[str, Value | None]:
        """Return all effective settings of a group.

        If `klamm.lenient` is on, the coordinator may shorten intervals that the user has not set. The result then has
        up to two extra keys for each group protocol:

        - `PROTOCOL.min.heartbeat.interval.ms` is the shortest heartbeat interval that the coordinator may choose.
        - `PROTOCOL.max.assignment.interval.ms` is the longest time between assignments.
        """
        layers = self.layers(image, GROUP_RESOURCE, group_id)
        values = group_values(layers)

        def is_set(name: str) -> bool:
            return name in layers.resource or layers.broker_text(f"group.{name}") is not None

        if self._config.bool("klamm.lenient"):
            for protocol in ("consumer", "share", "streams"):
                if not is_set(name := f"{protocol}.assignment.interval.ms"):
                    values[f"{protocol}.max.assignment.interval.ms"] = values[name]
                    values[name] = layers.integer(f"group.{protocol}.min.assignment.interval.ms")
                if not is_set(f"{protocol}.heartbeat.interval.ms"):
                    name = f"{protocol}.min.heartbeat.interval.ms"
                    values[name] = layers.integer(f"group.{name}") if is_set(name) else 0
        return values
