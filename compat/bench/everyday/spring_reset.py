"""Times a Spring Boot test that resets a shared cluster, produces a record, and waits until its listener has it."""

from __future__ import annotations

import os
import re
import statistics
from typing import Final

from compat.bench.everyday.installation import FOLDER, Installation
from compat.features.packages.jvm_builds import copy_project, maven

GOAL_S: Final = 0.4


def spring_test_s(own: Installation) -> float:
    """Build the installation's Spring package, and return the mean elapsed time of the tests after the first ones."""
    packages = copy_project(own.tree / "clients/jvm", own.folder / "jvm")
    maven(packages, "install", "-pl", "spring", "-am", "-Dmaven.test.skip", "-Dklamm.archives=none")
    version = re.findall("<version>(.*?)</version>", (packages / "pom.xml").read_text())[0]
    project = copy_project(FOLDER / "spring", own.folder / "spring")
    environ = os.environ | {"KLAMM_EXECUTABLE": str(own.klamm)}
    output = maven(project, "test", f"-Dmeasured.version={version}", environ=environ)
    _, _, *warm_ms = map(int, re.findall(r"^the test took (\d+) ms", output, re.MULTILINE))
    return statistics.mean(warm_ms) / 1000
