"""klamm-spring behaves like Spring's embedded broker, and leaves a project's other dependencies alone."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from compat.harness.kafka_jars import ROOT
from klamm import __version__

pytestmark = [pytest.mark.soak, pytest.mark.needs("mvn"), pytest.mark.timeout(1800)]

REPOSITORY = ROOT / ".cache/maven"
BOOTS = ["3.2.12", "3.5.7", "4.1.0"]
KLAMM = f"dev.klamm:klamm-spring:{__version__}"
SPRING = "org.springframework.kafka:spring-kafka"
ENGINE = "org.junit.jupiter:junit-jupiter-engine"
ENVIRON = os.environ | {
    "KLAMM_EXECUTABLE": str(Path(sys.executable).with_name("klamm")),
    "JAVA_TOOL_OPTIONS": "-XX:TieredStopAtLevel=1",
}


def run(folder, *command):
    done = subprocess.run(command, cwd=folder, env=ENVIRON, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    assert done.returncode == 0, done.stdout[-8000:]
    return done.stdout


def maven(folder, *arguments):
    return run(folder, "mvn", "-B", "-ntp", f"-Dmaven.repo.local={REPOSITORY}", *arguments)


@pytest.fixture(scope="module", autouse=True)
def installed(tmp_path_factory):
    copy = tmp_path_factory.mktemp("jvm")
    shutil.copytree(ROOT / "clients/jvm", copy, dirs_exist_ok=True, ignore=shutil.ignore_patterns("target"))
    maven(copy, "install", "-pl", "spring", "-am", "-Dmaven.test.skip", "-Dklamm.archives=none")


@pytest.mark.parametrize("broker", ["klamm", "kafka"])
@pytest.mark.parametrize("boot", BOOTS)
def test_both_brokers_pass_the_same_tests(tmp_path, boot, broker):
    if (boot, broker) == ("4.1.0", "kafka"):
        pytest.skip("the project does not finish on Kafka 4's embedded broker; the cause is unknown")
    shutil.copytree(Path(__file__).parent / "jvm/spring", tmp_path, dirs_exist_ok=True)
    options = [f"-Dboot.version={boot}", f"-Dklamm.version={__version__}"]
    if boot < "4":
        options += ["-Dkafka.group=org.springframework.kafka", "-Dkafka.artifact=spring-kafka"]
    else:
        options += ["-Dkafka.group=org.springframework.boot", "-Dkafka.artifact=spring-boot-kafka"]
        options += ["-Dwithout=ZooKeeperModeTest"]
    if broker == "kafka":  # OrdersTest needs a fixed port, which Spring's KRaft broker ignores
        options += ["-Dkafka=true", "-Dtest=!OrdersTest"]
    output = maven(tmp_path, "test", *options)
    assert f"Tests run: {6 + 2 * (boot < '4') + (broker == 'klamm')}, Failures: 0, Errors: 0, Skipped: 0\n" in output
    assert ("klamm: ignored: " in output) == (broker == "klamm") and "*" * 100 not in output


def write_pom(folder, boot, dependencies):
    def dependency(coordinates, more=""):
        parts = zip(("groupId", "artifactId", "version"), coordinates.split(":"), strict=False)
        return f"<dependency>{''.join(f'<{tag}>{text}</{tag}>' for tag, text in parts)}{more}</dependency>"

    bom = f"org.springframework.boot:spring-boot-dependencies:{boot}"
    managed = dependency(bom, "<type>pom</type><scope>import</scope>") if boot else ""
    (folder / "pom.xml").write_text(
        "<project><modelVersion>4.0.0</modelVersion><groupId>shop</groupId><artifactId>shop</artifactId>"
        f"<version>1</version><dependencyManagement><dependencies>{managed}</dependencies></dependencyManagement>"
        f"<dependencies>{''.join(map(dependency, dependencies))}</dependencies></project>"
    )


def maven_class_path(folder, boot, dependencies):
    write_pom(folder, boot, dependencies)
    maven(folder, "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:build-classpath", "-Dmdep.outputFile=path")
    return (folder / "path").read_text().split(os.pathsep)


def gradle_class_path(folder, boot, dependencies):
    if not shutil.which("gradle"):
        pytest.skip("needs gradle")
    lines = [f"implementation platform('org.springframework.boot:spring-boot-dependencies:{boot}')"] if boot else []
    lines += [f"testImplementation '{each}'" for each in dependencies]
    (folder / "settings.gradle").write_text("")
    (folder / "build.gradle").write_text(
        "plugins { id 'java' }\n"
        f"repositories {{ maven {{ url = '{REPOSITORY.as_uri()}'; content {{ includeGroup 'dev.klamm' }} }}\n"
        "mavenCentral() }\n"
        f"dependencies {{ {'; '.join(lines)} }}\n"
        "file('path').text = configurations.testRuntimeClasspath.asPath\n"
    )
    run(folder, "gradle", "--no-daemon", "--quiet", "--gradle-user-home", str(ROOT / ".cache/gradle"), "help")
    return (folder / "path").read_text().split(os.pathsep)


@pytest.mark.parametrize("resolve", [maven_class_path, gradle_class_path])
@pytest.mark.parametrize(("boot", "version"), [*((boot, "") for boot in BOOTS), ("", ":3.3.10"), ("", ":4.1.1")])
def test_no_other_dependency_changes(tmp_path, resolve, boot, version):
    main, test = SPRING + version, f"{SPRING}-test{version}"
    before = {Path(jar).name for jar in resolve(tmp_path, boot, [main, test])}
    after = [Path(jar).name for jar in resolve(tmp_path, boot, [main, KLAMM] if boot else [main, KLAMM, test])]
    assert {jar for jar in after if not jar.startswith("klamm-")} <= before
    order = [match[0] for jar in after if (match := re.match("klamm-spring|spring-kafka-test", jar))]
    assert order == ["klamm-spring", "spring-kafka-test"]


@pytest.mark.parametrize(
    ("boot", "dependencies", "warning"),
    [
        ("3.5.7", [SPRING, f"{SPRING}-test", KLAMM], "starts Apache Kafka, NOT klamm"),
        ("3.1.12", [SPRING, KLAMM], "or later, but this project has 3.0"),
        ("", [f"{SPRING}:3.3.10", KLAMM], "spring-kafka 3.3, but spring-kafka-test 3.1"),
    ],
)
def test_a_wrong_class_path_is_reported(tmp_path, boot, dependencies, warning):
    session = "org.junit.platform.launcher.core.LauncherFactory.openSession"
    path = os.pathsep.join(maven_class_path(tmp_path, boot, [*dependencies, ENGINE + ("" if boot else ":5.10.1")]))
    (tmp_path / "Open.java").write_text(f"class Open {{ public static void main(String[] a) {{ {session}(); }} }}")
    assert warning in run(tmp_path, "java", "-cp", path, "Open.java")
