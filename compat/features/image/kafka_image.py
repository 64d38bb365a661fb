"""Builds an image like apache/kafka from Kafka's jars and the local Java, for machines that cannot reach a registry.

The start scripts in kafka_scripts/ have the paths of Apache's and Confluent's, so the Kafka modules of Testcontainers
can start the image. They skip the checks of the real scripts, so a broker starts no slower than in the real images.
"""

from __future__ import annotations

import hashlib
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Final

from compat.features.image.base import make_base
from compat.features.image.engine import Engine
from klamm.engine.container import IMAGE
from klamm.engine.installation import Installation, log4j_settings

PREFIX: Final = "localhost/klamm-test/"
"""For TESTCONTAINERS_HUB_IMAGE_NAME_PREFIX: the image must not take the name of the real one."""
_SCRIPTS: Final = Path(__file__).with_name("kafka_scripts")
_MODULES: Final = "java.se,jdk.unsupported,jdk.management,jdk.crypto.ec,jdk.security.auth,jdk.security.jgss"
_DOCKERFILE: Final = """\
FROM {base}
COPY --chown=1000 opt /opt
COPY --chown=1000 log4j /etc/kafka
COPY --chown=1000 scripts /etc/confluent/docker
ENV PATH=/opt/java/openjdk/bin:/opt/kafka/bin:/usr/sbin:/usr/bin:/sbin:/bin
RUN java -Xshare:dump && mkdir -p /etc/kafka/docker /opt/kafka/bin /var/lib/kafka /var/lib/zookeeper /home/appuser \\
 && cd /etc/confluent/docker && touch bash-config ensure && ln -s "$PWD/run" /etc/kafka/docker/run \\
 && for tool in kafka-server-start kafka-storage kafka-configs kafka-topics zookeeper-server-start; do \\
      for name in $tool $tool.sh; do ln -s "$PWD/kafka-run-class" /opt/kafka/bin/$name; done; done \\
 && chown -R 1000 . /var/lib/kafka /var/lib/zookeeper /home/appuser
USER 1000
WORKDIR /home/appuser
RUN /etc/confluent/docker/write-archives
CMD ["/etc/kafka/docker/run"]
"""


def make_kafka_image(engine: Engine, release: str) -> str:
    """Build the image unless the engine has it from the same scripts, and return its name. Raises RuntimeError."""
    kafka = Installation.of_release(release)
    name = f"{PREFIX}{IMAGE}:{kafka.release}"
    recipe = hashlib.sha256(b"".join(path.read_bytes() for path in (Path(__file__), *sorted(_SCRIPTS.iterdir()))))
    label = f"klamm.recipe={recipe.hexdigest()[:16]}"
    if engine.run("images", "--quiet", "--filter", f"label={label}", "--filter", f"reference={name}").strip():
        return name
    with tempfile.TemporaryDirectory(prefix="klamm-kafka-image-") as folder:
        libs = Path(folder, "opt/kafka/libs")
        libs.mkdir(parents=True)
        for jar in kafka.jars:
            shutil.copy(jar, libs)
        shutil.copytree(_SCRIPTS, Path(folder, "scripts"))
        (log4j := Path(folder, "log4j")).mkdir()
        (log4j / "server-log4j.properties").write_text(log4j_settings("SYSTEM_OUT", "info", kafka.release))
        (log4j / "tools-log4j.properties").write_text(log4j_settings("SYSTEM_ERR", "warn", kafka.release))
        jlink = Path(kafka.program).resolve().with_name("jlink")
        subprocess.run([jlink, "--add-modules", _MODULES, "--output", f"{folder}/opt/java/openjdk"], check=True)
        Path(folder, "Dockerfile").write_text(_DOCKERFILE.format(base=make_base(engine)))
        engine.run("build", "--tag", name, "--label", label, folder, timeout_s=600)
    return name
