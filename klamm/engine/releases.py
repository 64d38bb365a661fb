"""The versions of Apache Kafka, and the differences between them that matter for starting a node."""

from __future__ import annotations

import re
from typing import Final

from klamm.kproto.release import KAFKA_RELEASE, KAFKA_VERSION

VERSIONS: Final = {
    KAFKA_RELEASE: KAFKA_VERSION,
    "4.3": "4.3.2",
    "4.2": "4.2.1",
    "4.1": "4.1.2",
    "4.0": "4.0.2",
    "3.9": "3.9.1",
    "3.7": "3.7.2",
}
"""Maps each Kafka release, such as "4.3", to the patch version that klamm is tested with."""
_OLDEST: Final = (3, 3)
"""The first release in which KRaft is ready for production."""


def version_of(release: str) -> str:
    """Return the full version of a release, such as "4.1.2" for "4.1". Raises ValueError.

    A release that is not in `VERSIONS` gets the patch number 0.
    """
    if not re.fullmatch(r"[0-9]{1,3}(\.[0-9]{1,3}){1,2}", release):
        raise ValueError(f"invalid release of Kafka {release!r}: write it like {KAFKA_RELEASE} or {KAFKA_VERSION}")
    if numbers_of(release) < _OLDEST:
        raise ValueError(f"Kafka {release} needs ZooKeeper: choose 3.3 or later")
    if numbers_of(release)[0] in (7, 8):
        apache = apache_version(f"{release}-ccs").removesuffix(".0")
        raise ValueError(f"there is no Kafka {release}: for Confluent Platform {release}, name Kafka {apache}")
    return VERSIONS.get(release) or (release if release.count(".") == 2 else f"{release}.0")


def apache_version(version: str) -> str:
    """Return the version of Apache Kafka in a jar. Confluent numbers its builds differently: 7.6.0-ccs is Kafka 3.6.0.

    The patch numbers do not correspond, so the result has 0.
    """
    if not version.endswith("-ccs"):
        return version
    major, minor = numbers_of(version)
    if major >= 7:
        return f"{major - 4}.{minor}.0"
    return f"2.{minor + 6 if major == 6 else minor}.0"  # 5.4 is 2.4, and 6.0 is 2.6


def numbers_of(version: str) -> tuple[int, int]:
    """Return the major and minor version: (4, 1) for "4.1.2"."""
    major, minor = re.findall("[0-9]+", version)[:2]
    return int(major), int(minor)


def has_dynamic_quorum(version: str) -> bool:
    """Return whether the voters can be stored in the metadata log (KIP-853) instead of a setting."""
    return numbers_of(version) >= (3, 9)


def has_log4j2(version: str) -> bool:
    return numbers_of(version) >= (4, 0)


def pom_of(version: str) -> bytes:
    """Return a Maven POM for the Kafka server and the logging binding that Kafka's distribution includes."""
    logging = (
        ("org.apache.logging.log4j", "log4j-slf4j-impl", "2.25.4")
        if has_log4j2(version)
        else ("org.slf4j", "slf4j-reload4j", "1.7.36")
    )
    dependencies = "".join(
        "<dependency><groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version></dependency>".format(*each)
        for each in (("org.apache.kafka", "kafka_2.13", version), logging)
    )
    return (
        '<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion><groupId>klamm</groupId>'
        "<artifactId>kafka-server</artifactId><version>1</version><packaging>pom</packaging>"
        f"<dependencies>{dependencies}</dependencies></project>"
    ).encode()
