"""Records the API versions of Kafka's earlier releases, for `klamm.api.versions`. Needs Java 17 and Maven.

python -m compat.recording.api_versions            # prints the table for klamm/kproto/earlier_releases.py
python -m compat.recording.api_versions 3.9 4.1    # compares that table with running brokers of these releases
"""

from __future__ import annotations

import os
import subprocess
import sys
import textwrap
from pathlib import Path

from compat.harness import kafka_jars
from compat.harness.releases import RELEASES, ReleaseTarget
from klamm.client.wire_client import WireClient
from klamm.kproto import apis
from klamm.kproto.earlier_releases import CHANGES, highest_versions
from klamm.server.network.api_table import served_apis

SERVED = {api.key: api.name for api in served_apis(apis.BROKER)}
FIRST_WITH_KRAFT = "3.7"
"""From this release on the table is that of a broker with KRaft; before, of one with ZooKeeper."""


def _jar(release: str) -> Path:
    jar = kafka_jars.cache_dir() / "first-releases" / f"kafka-clients-{release}.0.jar"
    if not jar.exists():
        artifact = f"-Dartifact=org.apache.kafka:kafka-clients:{release}.0"
        command = [
            kafka_jars.program("mvn"),
            "-B",
            "-q",
            "--strict-checksums",
            "dependency:copy",
            artifact,
            f"-DoutputDirectory={jar.parent}",
        ]
        subprocess.run(command, check=True, stdin=subprocess.DEVNULL, stdout=sys.stderr, timeout=300)
    return jar


def record() -> None:
    releases = list(CHANGES)
    kinds = ["BROKER" if releases.index(each) >= releases.index(FIRST_WITH_KRAFT) else "ZK_BROKER" for each in releases]
    needed = [str(jar) for jar in kafka_jars.jars(kafka_jars.KAFKA) if jar.name.startswith(("slf4j-api", "jackson"))]
    command = [
        kafka_jars.program("java"),
        "-cp",
        os.pathsep.join(needed),
        str(Path(__file__).with_name("BrokerApis.java")),
    ]
    command += [str(part) for release, kind in zip(releases, kinds, strict=True) for part in (_jar(release), kind)]
    before: dict[str, str] = {}
    for release, line in zip(releases, subprocess.check_output(command, text=True).splitlines(), strict=True):
        pairs = (pair.split("=") for pair in line.split())
        now = {SERVED[int(key)]: version for key, version in pairs if int(key) in SERVED}
        changes = {name: now.get(name, "-1") for name in before | now if now.get(name) != before.get(name)}
        lines = textwrap.wrap(" ".join(f"{name}={version}" for name, version in changes.items()), 105) or [""]
        print(f'    "{release}": "' + ' "\n           "'.join(lines) + '",')
        before = now


def compare(release: str) -> bool:
    with ReleaseTarget(RELEASES[release]) as target, WireClient(target.bootstrap) as client:
        real = {key: high for key, (_, high) in client.versions().items()}
    table = highest_versions(release)
    wrong = {name: (table.get(key), real.get(key)) for key, name in SERVED.items() if table.get(key) != real.get(key)}
    print(f"{release}: (table, broker) {wrong}" if wrong else f"{release}: equal")
    return not wrong


if __name__ == "__main__":
    if sys.argv[1:]:
        sys.exit(any([not compare(release) for release in sys.argv[1:]]))  # noqa: C419
    record()
