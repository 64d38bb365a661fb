"""klamm-spring behaves like Spring's embedded broker, and leaves a project's other dependencies alone."""

import os
import re
import shutil
from dataclasses import dataclass
from pathlib import Path

import pytest

from compat.features.packages.jvm_builds import PROJECTS, REPOSITORY, install, maven, run
from compat.harness.kafka_jars import ROOT
from klamm import __version__

pytestmark = [
    pytest.mark.soak("downloads Spring, and builds applications"),
    pytest.mark.needs("mvn"),
]

GRADLE_VERSION = "9.3.1"
BOOTS = ["3.2.12", "3.5.7", "4.0.6", "4.1.0"]
KLAMM = f"dev.klamm:klamm-spring:{__version__}"
SPRING = "org.springframework.kafka:spring-kafka"
JUPITER = "org.junit.jupiter:junit-jupiter"
FRAME = "*" * 100


@dataclass
class Maven:
    folder: Path

    def declare(self, boot, dependencies):
        def dependency(coordinates, more=""):
            parts = zip(("groupId", "artifactId", "version"), coordinates.split(":"), strict=False)
            return f"<dependency>{''.join(f'<{tag}>{text}</{tag}>' for tag, text in parts)}{more}</dependency>"

        bom = f"org.springframework.boot:spring-boot-dependencies:{boot}"
        managed = dependency(bom, "<type>pom</type><scope>import</scope>") if boot else ""
        (self.folder / "pom.xml").write_text(f"""<project><modelVersion>4.0.0</modelVersion>
            <groupId>shop</groupId><artifactId>shop</artifactId><version>1</version>
            <properties><maven.compiler.release>17</maven.compiler.release></properties>
            <dependencyManagement><dependencies>{managed}</dependencies></dependencyManagement>
            <dependencies>{"".join(map(dependency, dependencies))}</dependencies>
            <build><plugins>
              <plugin><artifactId>maven-compiler-plugin</artifactId><version>3.13.0</version></plugin>
              <plugin><artifactId>maven-surefire-plugin</artifactId><version>3.5.2</version></plugin>
            </plugins></build></project>""")

    def class_path(self, boot, dependencies):
        self.declare(boot, dependencies)
        goal = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:build-classpath"
        maven(self.folder, goal, "-Dmdep.outputFile=path", "-DincludeTypes=jar")
        return (self.folder / "path").read_text().split(os.pathsep)

    def test(self, boot, dependencies):
        self.declare(boot, dependencies)
        return maven(self.folder, "test")


@dataclass
class Gradle:
    folder: Path
    program: str

    def run(self, boot, dependencies, task):
        lines = [f"implementation platform('org.springframework.boot:spring-boot-dependencies:{boot}')"] if boot else []
        lines += [f"testImplementation '{each}'" for each in dependencies]
        (self.folder / "settings.gradle").write_text("")
        (self.folder / "build.gradle").write_text(f"""plugins {{ id 'java' }}
            repositories {{
                maven {{ url = '{REPOSITORY.as_uri()}'; content {{ includeGroup 'dev.klamm' }} }}
                mavenCentral()
            }}
            dependencies {{ {"; ".join(lines)} }}
            test {{ useJUnitPlatform() }}
            file('path').text = configurations.testRuntimeClasspath.asPath""")
        return run(self.folder, self.program, "--no-daemon", "--gradle-user-home", ROOT / ".cache/gradle", task)

    def class_path(self, boot, dependencies):
        self.run(boot, dependencies, "help")
        return (self.folder / "path").read_text().split(os.pathsep)

    def test(self, boot, dependencies):
        return self.run(boot, dependencies, "test")


@pytest.fixture(scope="module")
def gradle_program():
    prefix = ROOT / f".cache/gradle-{GRADLE_VERSION}"
    if found := shutil.which("gradle") or shutil.which(prefix / "bin/gradle"):
        return str(found)
    if not shutil.which("micromamba"):
        pytest.skip("needs gradle, or micromamba to install it")
    channel = "--override-channels", "-c", "conda-forge"
    run(ROOT, "micromamba", "create", "-q", "-y", "-p", prefix, *channel, "--no-deps", f"gradle={GRADLE_VERSION}")
    return str(prefix / "bin/gradle")


@pytest.fixture(params=["maven", "gradle"])
def build(request, tmp_path):
    return Maven(tmp_path) if request.param == "maven" else Gradle(tmp_path, request.getfixturevalue("gradle_program"))


@pytest.fixture(scope="module", autouse=True)
def installed(tmp_path_factory):
    install(tmp_path_factory.mktemp("jvm"), "spring")


def passed(folder):
    """Return the number of tests that passed, from the reports of either build tool."""
    reports = "".join(path.read_text() for path in folder.rglob("TEST-*.xml"))
    assert not re.search("<(skipped|failure|error)", reports)
    return reports.count("<testcase ")


@pytest.mark.parametrize("broker", ["klamm", "kafka"])
@pytest.mark.parametrize("boot", BOOTS)
def test_both_brokers_pass_the_same_tests(tmp_path, boot, broker):
    shutil.copytree(PROJECTS / "spring", tmp_path, dirs_exist_ok=True)
    options = [f"-Dboot.version={boot}"]
    if boot < "4":
        options += ["-Dkafka.group=org.springframework.kafka", "-Dkafka.artifact=spring-kafka"]
    else:
        options += ["-Dkafka.group=org.springframework.boot", "-Dkafka.artifact=spring-boot-kafka"]
        options += ["-Dwithout=ZooKeeper*"]
    # With several nodes, the test kit of Kafka 4 loses its quorum after an UpdateVoter request, and never stops.
    is_single = boot >= "4" and broker == "kafka"
    if broker == "kafka":  # OrdersTest needs a fixed port, which Spring's KRaft broker ignores
        options += ["-Dkafka=true", "-Dtest=!OrdersTest" + ",!BrokerTest" * is_single]
    output = maven(tmp_path, "test", *options)
    assert passed(tmp_path) == 10 + 3 * (boot < "4") + (broker == "klamm") - 6 * is_single
    for attribute in "zookeeperPort", "zkConnectionTimeout", "zkSessionTimeout":
        assert (f"klamm: {attribute} has no effect" in output) == (broker == "klamm" and boot < "4")
    assert ("klamm: ignored: " in output) == (broker == "klamm") and FRAME not in output


def test_the_guides_recipes_tell_a_buggy_listener_from_a_correct_one(tmp_path):
    shutil.copytree(PROJECTS / "spring-recipes", tmp_path, dirs_exist_ok=True)
    starters = [f"org.springframework.boot:spring-boot-starter-{name}" for name in ("test", "json")]
    output = Maven(tmp_path).test("3.5.7", [*starters, SPRING, KLAMM])
    assert passed(tmp_path) == 3
    assert "klamm: " not in output


@pytest.mark.parametrize(
    ("version", "junit", "keeps_test_library"),
    [("4.1.1", "6.0.3", False), ("4.0.5", "6.0.3", False), ("3.3.10", "5.11.4", True)],
)
def test_a_project_without_boot_runs_on_klamm(build, version, junit, keeps_test_library):
    shutil.copytree(PROJECTS / "spring-without-boot", build.folder, dirs_exist_ok=True)
    kept = [f"{SPRING}-test:{version}"] * keeps_test_library
    if keeps_test_library:
        (build.folder / "src/test/java/shop/PlainTest.java").unlink()  # it needs spring-kafka-test 4
    output = build.test("", [f"{SPRING}:{version}", f"{JUPITER}:{junit}", KLAMM, *kept])
    assert passed(build.folder) == 3 - keeps_test_library
    # Gradle upgrades kafka-clients to the version of spring-kafka-test 4.1.
    is_mixed = version.startswith("4.0") and isinstance(build, Gradle)
    assert ("spring-kafka 4.0, but spring-kafka-test 4.1" in output) == (FRAME in output) == is_mixed


@pytest.mark.parametrize(
    ("boot", "version"), [*((boot, "") for boot in BOOTS), ("", ":3.3.10"), ("", ":4.0.5"), ("", ":4.1.1")]
)
def test_no_other_dependency_changes(build, boot, version):
    main, test = SPRING + version, f"{SPRING}-test{version}"
    before = {Path(jar).name for jar in build.class_path(boot, [main, test])}
    for dependencies in [[main, KLAMM, test], [main, KLAMM]] if boot else [[main, KLAMM, test]]:
        after = [Path(jar).name for jar in build.class_path(boot, dependencies)]
        others = {jar for jar in after if not jar.startswith("klamm-")}
        assert others == before if test in dependencies else others < before
        order = [match[0] for jar in after if (match := re.match("klamm-spring|spring-kafka-test", jar))]
        assert order == ["klamm-spring", "spring-kafka-test"]


@pytest.mark.parametrize(
    ("boot", "dependencies", "warning"),
    [
        ("3.5.7", [SPRING, f"{SPRING}-test", KLAMM], "starts Apache Kafka, NOT klamm"),
        ("3.1.12", [SPRING, KLAMM], "or later, but this project has 3.0"),
    ],
)
def test_a_wrong_class_path_is_reported(build, boot, dependencies, warning):
    source = build.folder / "src/test/java/EmptyTest.java"
    source.parent.mkdir(parents=True)
    source.write_text("class EmptyTest { @org.junit.jupiter.api.Test void passes() {} }")
    output = build.test(boot, [*dependencies, JUPITER])
    # Gradle puts a library before its dependencies, whatever the order of the declarations.
    is_wrong = not (isinstance(build, Gradle) and "NOT klamm" in warning)
    assert (warning in output) == (FRAME in output) == is_wrong


@pytest.mark.parametrize(
    ("boot", "runner", "test", "release"),
    [
        ("3.0.13", "", "org.junit.jupiter.api.Test", "3.0"),
        ("2.7.18", "", "org.junit.jupiter.api.Test", "2.8"),
        (
            "2.1.18.RELEASE",
            "@org.junit.runner.RunWith(org.springframework.test.context.junit4.SpringRunner.class)",
            "org.junit.Test",
            "2.2",
        ),
    ],
)
def test_an_old_spring_boot_is_told_so(tmp_path, boot, runner, test, release):
    """Boot's parent selects its own Surefire, whose launcher is older than the project's JUnit."""
    build = Maven(tmp_path)
    build.declare("", [SPRING, KLAMM, "org.springframework.boot:spring-boot-starter-test"])
    parent = "<groupId>org.springframework.boot</groupId><artifactId>spring-boot-starter-parent</artifactId>"
    pom = tmp_path / "pom.xml"
    parent = f"<parent>{parent}<version>{boot}</version></parent>"
    pom.write_text(re.sub("<build>.*</build>", parent, pom.read_text(), flags=re.S))
    source = tmp_path / "src/test/java/OldTest.java"
    source.parent.mkdir(parents=True)
    source.write_text(f"""{runner} @org.springframework.kafka.test.context.EmbeddedKafka
        public class OldTest {{ @{test} public void runs() {{}} }}""")
    output = maven(tmp_path, "test", "-Dmaven.test.failure.ignore")
    assert f"(Spring Boot 3.2) or later, but this project has {release}." in output


def test_the_libraries_of_spring_kafka_test_need_no_declaration(build):
    source = build.folder / "src/test/java/WebTest.java"
    source.parent.mkdir(parents=True)
    source.write_text("""class WebTest { @org.junit.jupiter.api.Test void builds() {
        org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder.request();
        org.springframework.test.web.servlet.setup.MockMvcBuilders.standaloneSetup().build(); } }""")
    web = ["org.springframework:spring-webmvc:7.0.9", "jakarta.servlet:jakarta.servlet-api:6.1.0"]
    output = build.test("", [*web, f"{SPRING}:4.1.1", f"{JUPITER}:6.0.3", KLAMM])
    assert passed(build.folder) == 1 and FRAME not in output


def test_the_examples_of_the_guide_run(build):
    folder = build.folder / "src/test/java/shop"
    folder.mkdir(parents=True)
    for example in re.findall(r"```java\n(.*?)```", (ROOT / "docs/guides/spring.md").read_text(), re.S):
        name = re.search(r"^class (\w+)", example, re.M)[1]
        (folder / f"{name}.java").write_text(f"package shop;\n{example}")
    (folder / "Shop.java").write_text("""package shop;
        @org.springframework.boot.autoconfigure.SpringBootApplication
        class Shop {
            @org.springframework.kafka.annotation.KafkaListener(topics = "orders", groupId = "billing")
            void charge(String order) {}
        }""")
    starter = "org.springframework.boot:spring-boot-starter-"
    output = build.test(BOOTS[-1], [f"{starter}kafka", KLAMM, f"{starter}kafka-test"])
    assert passed(build.folder) == 1 and FRAME not in output
