"""Builds an image like apache/kafka from Kafka's jars and the local Java, for machines that cannot reach a registry."""

from __future__ import annotations

import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Final

from compat.features.image.base import make_base
from compat.features.image.engine import Engine
from klamm.engine.container import IMAGE
from klamm.engine.installation import Installation

PREFIX: Final = "localhost/klamm-test/"
"""For TESTCONTAINERS_HUB_IMAGE_NAME_PREFIX: the image must not take the name of the real one."""
_MODULES: Final = "java.se,jdk.unsupported,jdk.management,jdk.crypto.ec,jdk.security.auth,jdk.security.jgss"
_DOCKERFILE: Final = """\
FROM {base}
COPY opt /opt
ENV PATH=/opt/java/openjdk/bin:/usr/sbin:/usr/bin:/sbin:/bin
USER 1000
CMD ["/etc/kafka/docker/run"]
"""


def make_kafka_image(engine: Engine, release: str) -> str:
    """Build the image if the engine does not have it, and return its name. Raises RuntimeError."""
    kafka = Installation.of_release(release)
    name = f"{PREFIX}{IMAGE}:{kafka.release}"
    if engine.succeeds("image", "inspect", name):
        return name
    with tempfile.TemporaryDirectory(prefix="klamm-kafka-image-") as folder:
        libs = Path(folder, "opt/kafka/libs")
        libs.mkdir(parents=True)
        for jar in kafka.jars:
            shutil.copy(jar, libs)
        jlink = Path(kafka.program).resolve().with_name("jlink")
        subprocess.run([jlink, "--add-modules", _MODULES, "--output", f"{folder}/opt/java/openjdk"], check=True)
        Path(folder, "Dockerfile").write_text(_DOCKERFILE.format(base=make_base(engine)))
        engine.run("build", "--tag", name, folder, timeout_s=600)
    return name
