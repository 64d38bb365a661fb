"""Step 1: record a release's corpus with Kafka's own classes (`src/`).

The programs must first reproduce the corpus of the current release. Otherwise the two corpora could not be compared.
"""

from __future__ import annotations

import re
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Final

from compat.harness import kafka_jars
from compat.harness.kafka_jars import POMS, MissingTool, cache_dir, cache_lock, program
from compat.recording.release import corpus
from compat.recording.release.corpus import TESTS_DATA, ReleaseError
from klamm.kproto.release import KAFKA_VERSION

SOURCES: Final = Path(__file__).parent / "src"
SEED: Final = "20261"
REPEATS: Final = "2"
"""Instances of a message for each kind of random values."""
_TIMEOUT_S: Final = 900


def recorded(version: str) -> Path:
    """Where the corpus of a release is kept."""
    return cache_dir() / f"release-{version}"


def corpus_of(version: str) -> Path:
    """The recorded corpus of a release. Raises ReleaseError."""
    folder = recorded(version)
    if (there := corpus.version_of(folder)) != version:
        raise ReleaseError(f"{folder} has the corpus of Kafka {there}; record {version} again")
    return folder


def run(version: str, out: Path | None = None) -> Path:
    """Record the corpus of a release, after that of the present one. Raises ReleaseError."""
    if out is not None and out.exists():
        held = {path.relative_to(out).as_posix() for path in out.rglob("*") if not path.is_dir()}
        if others := sorted(held - corpus.names(out)) if out.is_dir() else [out.name]:
            raise ReleaseError(f"--out {out} would be replaced, but has more than a corpus: {_some(others)}")
    _make_pom(version)
    present = _record(KAFKA_VERSION, recorded(KAFKA_VERSION))
    if changed := corpus.differing(present, TESTS_DATA):
        raise ReleaseError(
            f"compat/recording/release/src no longer writes the corpus of Kafka {KAFKA_VERSION} that tests/data has: "
            f"{_some(changed)} differ (new files: {present}). Repair the programs, or record tests/data again, first"
        )
    if version != KAFKA_VERSION:
        return _record(version, out or recorded(version))
    return shutil.copytree(present, out, dirs_exist_ok=True) if out else present


def of_older(version: str) -> Path:
    """The corpus of an older release to compare with: the present one, or one that is recorded on first use."""
    if version == KAFKA_VERSION:
        return TESTS_DATA
    place = recorded(version)
    return place if place.exists() else _record(version, place)


def jars(version: str) -> list[Path]:
    """Kafka's own jars of a release: server, tools, clients. Raises ReleaseError."""
    _make_pom(version)
    return [jar for jar in kafka_jars.jars(f"kafka-{version}") if jar.name.startswith("kafka")]


def versions() -> list[str]:
    """The releases with a set of jars, in order."""
    found = (path.stem.removeprefix("kafka-") for path in POMS.glob("kafka-[0-9]*.xml"))
    return sorted(found, key=_parts)


def before(version: str) -> str:
    """The release to compare another with: klamm's, or for this one the release before it. Raises ReleaseError."""
    if version != KAFKA_VERSION:
        return KAFKA_VERSION
    known = versions()
    if not (older := known[: known.index(version)]):
        raise ReleaseError(f"compat/harness/pom has no release before {version}; name one with --since")
    return older[-1]


def _parts(version: str) -> tuple[int, ...]:
    return tuple(int(part) for part in version.split("."))


def _check_version(version: str) -> None:
    if not re.fullmatch(r"\d+\.\d+\.\d+", version):
        raise ReleaseError(f"{version!r} is not the version of a release; expected one like {KAFKA_VERSION}")


def _some(names: list[str]) -> str:
    return ", ".join(names[:5]) + (f" and {len(names) - 5} more" if len(names) > 5 else "")


def _make_pom(version: str) -> None:
    """Write the pom of a new release after that of the newest, and fetch its jars; without them there is no pom."""
    _check_version(version)
    pom = POMS / f"kafka-{version}.xml"
    is_new = not pom.exists()
    if is_new:
        newest = versions()[-1]
        pom.write_text((POMS / f"kafka-{newest}.xml").read_text().replace(newest, version))
    try:
        kafka_jars.jars(f"kafka-{version}")
    except RuntimeError as error:
        if is_new:
            pom.unlink()
        raise error if isinstance(error, MissingTool) else _not_fetched(version, str(error)) from None


def _not_fetched(version: str, output: str) -> ReleaseError:
    _, _, errors = output.partition("[ERROR] ")
    reason = errors.partition("\n")[0] or output.strip()[-300:]
    is_unknown = "Could not find artifact" in output or "was not found in" in output
    hint = "is it released, and with this number?" if is_unknown else "is there a connection to a Maven repository?"
    return ReleaseError(f"the jars of Kafka {version} cannot be fetched; {hint}\n{reason}")


def _streams_jar(version: str) -> Path:
    """Kafka Streams has the schema of one message; its dependencies are not needed."""
    place = cache_dir() / "release-jars"
    jar = place / f"kafka-streams-{version}.jar"
    if not jar.exists():
        done = subprocess.run(
            [program("mvn"), "-B", "-q", "-U", "--strict-checksums", "dependency:copy", f"-DoutputDirectory={place}",
             f"-Dartifact=org.apache.kafka:kafka-streams:{version}"],
            stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=_TIMEOUT_S, check=False,
        )  # fmt: skip
        if done.returncode != 0:
            raise _not_fetched(version, done.stdout + done.stderr)
    return jar


def _record(version: str, place: Path) -> Path:
    """Compile and run the programs with the jars of a release. The folder is complete or absent."""
    _make_pom(version)
    with cache_lock("release"), tempfile.TemporaryDirectory(prefix="release-", dir=cache_dir()) as beside:
        classes, written, fresh = (Path(beside) / name for name in ("classes", "written", "fresh"))
        classes.mkdir()
        written.mkdir()
        classpath = kafka_jars.classpath(f"kafka-{version}", classes, _streams_jar(version))
        _java("javac", "-nowarn", "-d", str(classes), "-cp", classpath, *map(str, sorted(SOURCES.glob("*.java"))))
        _java("java", "-Xmx700m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", classpath,
              "Corpus", str(written), SEED, REPEATS)  # fmt: skip
        for name, data in corpus.small_form(written):
            corpus.store(fresh, name, data, like=TESTS_DATA)
        shutil.rmtree(place, ignore_errors=True)
        shutil.move(fresh, place)
    return place


def _java(tool: str, *arguments: str) -> None:
    done = subprocess.run(
        [program(tool), *arguments],
        stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=_TIMEOUT_S, check=False,
    )  # fmt: skip
    if done.returncode != 0:
        raise ReleaseError(f"{tool} failed on compat/recording/release/src:\n{(done.stdout + done.stderr)[-4000:]}")
