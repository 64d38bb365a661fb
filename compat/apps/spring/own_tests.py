"""Runs spring-kafka's own tests that use the embedded broker, with the artifact klamm-spring.

usage: python -m compat.apps.spring.own_tests CLONE [MAVEN_ARGUMENT...]

CLONE is a git clone of spring-projects/spring-kafka. Install klamm-spring in the local Maven repository first.
"""

from __future__ import annotations

import re
import subprocess
import sys
import tempfile
from pathlib import Path

from klamm import __version__

RELEASE = "4.1.1"
MODULES = ("spring-kafka", "spring-kafka-test")
POM = Path(__file__).with_name("own_tests.xml")
EXCLUDED = (
    # These tests contact addresses that they have not set up: an unknown host, port 9092, and Zipkin.
    "KafkaAdminBadContextTests",
    "DefaultShareConsumerFactoryTests#shouldCreateShareConsumer",
    "ObservationIntegrationTests",
)
_SERVER_OBJECTS = re.compile(r"^.*(\bBrokerServer\b|\bbroker\.config\(\)).*\n", re.MULTILINE)
"""Matches the lines to remove from KafkaStreamsTests, because they use Kafka's in-process broker objects.

klamm runs in a separate process, so it has no such objects.
"""


def prepare(clone: str, project: Path) -> list[str]:
    """Copy spring-kafka's tests from the git repository `clone` into a new Maven project in `project`.

    Return the names of the test classes that use the embedded broker.
    """
    folders = [f"{module}/src/test" for module in MODULES]
    archive = subprocess.run(["git", "-C", clone, "archive", f"v{RELEASE}", *folders], check=True, capture_output=True)
    subprocess.run(["tar", "x", "--strip-components=1", "-C", project], input=archive.stdout, check=True)
    (project / "hosts").write_text("127.0.0.1 localhost\n")  # the JVM resolves no other name
    classes = []
    for path in sorted(project.rglob("*.java")):
        text = path.read_text()
        if path.stem == "KafkaStreamsTests":
            path.write_text(_SERVER_OBJECTS.sub("", text))
        if "EmbeddedKafka" in text and path.stem not in EXCLUDED:
            classes.append(path.stem)
    includes = "".join(f"<include>**/{name}.java</include>" for name in classes)
    (project / "pom.xml").write_text(
        POM.read_text().replace("<testIncludes/>", f"<testIncludes>{includes}</testIncludes>")
    )
    return classes


def main(clone: str, *arguments: str) -> int:
    with tempfile.TemporaryDirectory() as project:
        tests = [*prepare(clone, Path(project)), *(f"!{name}" for name in EXCLUDED)]
        options = [f"-Dklamm.version={__version__}", f"-Drelease={RELEASE}", f"-Dtest={','.join(tests)}"]
        return subprocess.run(["mvn", "-B", "-ntp", "test", *options, *arguments], cwd=project, check=False).returncode


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if sys.argv[1:] else __doc__)
