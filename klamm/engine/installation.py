"""An installation of Apache Kafka: its jars, and the Java that runs them."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Final

from klamm.engine import releases
from klamm.engine.cache import is_resolved, resolved
from klamm.kproto.release import KAFKA_VERSION

_SERVER_JAR: Final = re.compile(r"kafka_2\.[0-9]+-([0-9]+\.[0-9]+\.[0-9]+(?:-SNAPSHOT|-ccs)?)\.jar")
_JAVA_TIMEOUT_S: Final = 60


@dataclass(frozen=True)
class Installation:
    release: str
    """The full version, such as "4.4.0"."""
    jars: tuple[Path, ...]
    program: str
    """The path of `java`."""

    @classmethod
    def at(cls, path: str | os.PathLike[str]) -> Installation:
        """Return the installation in `path`: an unpacked Kafka distribution, or a directory of jars.

        Raises ValueError if `path` is neither, or if Java is missing or too old.
        """
        home = Path(path).expanduser().absolute()
        if not home.is_dir():
            raise ValueError(f"{home} is not a directory: name an unpacked distribution of Kafka, or a folder of jars")
        jars = sorted(home.glob("libs/*.jar")) or sorted(home.glob("*.jar"))
        versions = sorted({match[1] for jar in jars if (match := _SERVER_JAR.fullmatch(jar.name))})
        if not versions:
            raise ValueError(f"{home} is not an installation of Kafka: it has no kafka_2.13-VERSION.jar, also in libs/")
        if len(versions) > 1:
            raise ValueError(f"{home} has the jars of several releases of Kafka: {', '.join(versions)}")
        version = releases.apache_version(versions[0])
        return cls(version, tuple(jars), java_for(version))

    @classmethod
    def of_release(cls, release: str = KAFKA_VERSION) -> Installation:
        """Return the installation of a release such as "4.1" or "4.1.2" from the cache. Raises ValueError.

        Maven downloads the release on first use.
        """
        version = releases.version_of(release)
        java = java_for(version)
        try:
            jars = server_jars(version)
        except (RuntimeError, OSError) as error:
            raise ValueError(f"cannot get the jars of Kafka {version}: {error}") from None
        return cls(version, tuple(jars), java)

    @staticmethod
    def check_release(release: str) -> None:
        """Raise ValueError if `of_release` would fail for lack of Java or Maven."""
        version = releases.version_of(release)
        java_for(version)
        if not is_resolved(*_jar_set(version)) and shutil.which("mvn") is None:
            raise ValueError(f"the jars of Kafka {version} are not in the cache, and Maven (mvn) is not on the path")

    def java(
        self, main_class: str, *arguments: str, log4j: Path | None = None, heap: str = "512m",
        options: Sequence[str] = (),
    ) -> list[str]:  # fmt: skip
        """Return the command that runs a Java class. `log4j` is a file from `log4j_settings`; `options` are JVM
        options.
        """
        if log4j is not None:
            name = "log4j2.configurationFile" if releases.has_log4j2(self.release) else "log4j.configuration"
            options = [*options, f"-D{name}={log4j.absolute().as_uri()}"]
        classpath = os.pathsep.join(map(str, self.jars))
        return [self.program, f"-Xmx{heap}", *options, "-cp", classpath, main_class, *arguments]


def server_jars(version: str) -> list[Path]:
    """Return the server's jars from the cache. Raises RuntimeError if Maven is needed and fails."""
    return resolved(*_jar_set(version))


def _jar_set(version: str) -> tuple[str, bytes]:
    return f"kafka-server-{version}", releases.pom_of(version)


def log4j_settings(target: str, level: str, release: str = KAFKA_VERSION, **levels: str) -> str:
    """Return a log4j configuration that logs to `target`, which is SYSTEM_OUT or SYSTEM_ERR.

    `levels` sets the levels of individual loggers. Write their names with underscores for dots:
    `org_apache_kafka="warn"`.
    """
    pattern = "[%d] %p %m (%c)%n"
    if releases.has_log4j2(release):
        lines = [
            "status=error",
            "appender.out.type=Console",
            "appender.out.name=out",
            f"appender.out.target={target}",
            "appender.out.layout.type=PatternLayout",
            f"appender.out.layout.pattern={pattern}",
            f"rootLogger.level={level}",
            "rootLogger.appenderRef.out.ref=out",
        ]
        for logger, its_level in levels.items():
            lines += [f"logger.{logger}.name={logger.replace('_', '.')}", f"logger.{logger}.level={its_level}"]
    else:
        lines = [
            f"log4j.rootLogger={level.upper()}, out",
            "log4j.appender.out=org.apache.log4j.ConsoleAppender",
            f"log4j.appender.out.Target={target.replace('_', '.').capitalize()}",
            "log4j.appender.out.layout=org.apache.log4j.PatternLayout",
            f"log4j.appender.out.layout.ConversionPattern={pattern}",
            *(f"log4j.logger.{logger.replace('_', '.')}={its.upper()}" for logger, its in levels.items()),
        ]
    return "".join(f"{line}\n" for line in lines)


def java_for(version: str) -> str:
    """Return the `java` that Kafka's scripts would use. Raises ValueError if it cannot run that version of Kafka."""
    needed = 17 if releases.numbers_of(version) >= (4, 0) else 8
    home = os.environ.get("JAVA_HOME")
    java = shutil.which("java", path=os.path.join(home, "bin") if home else None)
    if java is None:
        place = f"in JAVA_HOME ({home})" if home else "on the path"
        raise ValueError(f"Kafka {version} needs Java {needed} or later, and there is no java {place}")
    if (java_version := _java_release(java)) < needed:
        raise ValueError(
            f"Kafka {version} needs Java {needed} or later, but {java} is Java {java_version}: set JAVA_HOME"
        )
    return java


@cache
def _java_release(java: str) -> int:
    try:
        done = subprocess.run(
            [java, "-version"], stdin=subprocess.DEVNULL, capture_output=True, timeout=_JAVA_TIMEOUT_S, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise ValueError(f"{java} does not run: {error}") from None
    output = (done.stderr + done.stdout).decode(errors="replace")
    if (match := re.search(r'version "(?:1\.)?([0-9]+)', output)) is None:
        raise ValueError(f"{java} does not run: {output.strip()[:300]}")
    return int(match[1])
