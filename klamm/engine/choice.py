"""Parses a test's choice of Kafka release and provider, and finds the cluster options that Kafka does not support."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from klamm.engine.releases import version_of
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.launch.spec import ClusterSpec

AUTO, JARS, CONTAINERS = "auto", "jars", "containers"
PROVIDERS: Final = (AUTO, JARS, CONTAINERS)
LENIENT: Final = "klamm.lenient"
NO_FAULTS_IN_TLS: Final = "fault rules are not offered with Kafka and TLS: the proxy cannot read the requests"


class KafkaChoice(NamedTuple):
    """The Kafka that a test asks for.

    `release` is the Kafka version as the user wrote it, and `home` is the directory of a Kafka installation. Each is
    empty if it was not given.
    """

    release: str = ""
    provider: str = AUTO
    home: str = ""


def merged(given: Mapping[str, Any], defaults: Mapping[str, Any]) -> dict[str, Any]:
    """Merge the arguments `engine`, `provider` and `kafka_home` with their defaults.

    If either `provider` or `kafka_home` is given, the defaults of both are ignored.
    """
    replaced = {"provider", "kafka_home"} if given.keys() - {"engine"} else ()
    return {**{name: value for name, value in defaults.items() if name not in replaced}, **given}


def kafka_choice(given: Mapping[str, Any], defaults: Mapping[str, Any]) -> KafkaChoice | None:
    """Parse the arguments `engine`, `provider` and `kafka_home`.

    Return None if the engine is klamm. Raises ValueError.
    """
    values = merged(given, defaults)
    engine, provider, home = values.get("engine", "klamm"), values.get("provider", AUTO), values.get("kafka_home")
    name, dash, release = str(engine).strip().lower().partition("-")
    if (name, dash) != ("klamm", "") and name != "kafka":
        raise ValueError(f"engine must be klamm, kafka, or a release such as kafka-4.1, not {engine!r}")
    if str(provider).lower() not in PROVIDERS:
        raise ValueError(f"provider must be one of {', '.join(PROVIDERS)}, not {provider!r}")
    if name == "klamm":
        for other in given.keys() - {"engine"}:
            raise ValueError(f"{other} requires the engine kafka")
        return None
    if dash:
        version_of(release)
    if home is not None and not (isinstance(home, str | os.PathLike) and os.fspath(home)):
        raise ValueError("kafka_home must be the path of a directory")
    if home is not None and provider.lower() == CONTAINERS:
        raise ValueError("kafka_home cannot be combined with the provider containers: remove one of them")
    return KafkaChoice(release, provider.lower(), os.path.abspath(os.path.expanduser(home)) if home else "")


def not_offered(spec: ClusterSpec) -> str:
    """Return the reason why Kafka cannot run this cluster, or "" if it can."""
    from klamm.metadata.features import KRAFT_VERSION
    from klamm.presets.preset import CLIENT_TLS, IAM, TLS, parse_kinds
    from klamm.server.config.sources.local_cluster import RESERVED

    for name in spec.services:
        return f"{name} is not offered with Kafka: the HTTP services are klamm's"
    if spec.secure is not None and IAM in parse_kinds(spec.secure):
        return f"secure={IAM} is not offered with Kafka: Apache Kafka cannot verify the IAM logins of Amazon MSK"
    if spec.api_versions is not None:
        return "api_versions is not offered with Kafka: choose an older release, as with the engine kafka-3.9"
    for name, value in spec.settings.items():
        if name.startswith("klamm.") and (name, value.strip().lower()) != (LENIENT, "false"):
            return f"the setting {name} is not offered with Kafka: it is klamm's"
        if name in RESERVED and spec.brokers is None:  # klamm refuses it too, with `brokers`
            return f"the setting {name} is not offered with Kafka: klamm chooses ids, listeners and directories"
    if spec.data_dir and spec.features.get(KRAFT_VERSION):
        return f"{KRAFT_VERSION} 1 is not offered with Kafka and data_dir: the controllers get new ports at each start"
    if spec.control is not False and (spec.secure is not None or spec.settings.get("authorizer.class.name")):
        return "control is not offered with Kafka and secure or ACLs: the port cannot check Kafka's users"
    if spec.faults and spec.secure is not None and {TLS, CLIENT_TLS} & {*parse_kinds(spec.secure)}:
        return NO_FAULTS_IN_TLS
    if spec.faults:
        from klamm.faults.rules import broker_rules

        for rule in broker_rules(spec.faults):
            if rule.followers is not None or rule.registry is not None:
                return f"the fault rule {rule.name} is not offered with Kafka: it selects followers or the registry"
    return ""
