"""Follows the section "Installation" of the Java, Node and Go guides to the letter, in a fresh home and without root.

The three guides share the home and a copy of the checkout, so the archive is built once. `-s` prints the commands, the
seconds and the megabytes until the first green test; to measure one guide alone, add `-k 'green and java'`.
"""

import os
import re
import shutil
import subprocess
import tempfile
import time
import zipfile
from pathlib import Path

import pytest

from compat.harness.kafka_jars import ROOT
from klamm import __version__
from tools.release.programs import run

NOBODY = 65534
USER = {"user": NOBODY, "group": NOBODY, "extra_groups": []} if os.getuid() == 0 else {}
SOURCES = ("klamm", "compat", "clients", "tools", "hatch_build.py", "pyproject.toml", "README.md", "LICENSE")
NETWORK = re.compile(r"(?i)proxy|cert|_ca_|index|registry")
QUICK_JVM = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
# In a fresh home, Go compiles its standard library. That is much faster without optimization and debug information.
QUICK_GO = "'-gcflags=all=-N -l -dwarf=false'"
pytestmark = [pytest.mark.needs("mvn", "node", "go", "git"), pytest.mark.timeout(900)]


def script_of(guide):
    """Return the section's shell lines, and a script that also writes each block that follows a file name."""
    section = re.search(r"^## Installation\n(.*?)^##", (ROOT / f"docs/guides/{guide}.md").read_text(), re.M | re.S)[1]
    commands, script = [], []
    for name, language, text in re.findall(r"(?:`([\w./]+)`:\n\n)?```(\w+)\n(.*?)```\n", section, re.S):
        assert name or language == "bash", f"a {language} block follows no file name"
        commands += [] if name else text.splitlines()
        script.append(f"cat >{name} <<'END'\n{text}END\n" if name else text)
    return commands, "".join(script)


def shell(home, folder, script):
    kept = {name: text for name, text in os.environ.items() if NETWORK.search(name)}
    path = [each for each in os.get_exec_path() if not USER or not Path(each).is_relative_to(Path.home())]
    # The JVM takes the home from the user database.
    env = {"HOME": str(home), "PATH": ":".join(each for each in path if ".venv" not in each), "LANG": "C.UTF-8",
           "MAVEN_OPTS": f"-Duser.home={home} {QUICK_JVM}", "GOTOOLCHAIN": "local", "GOFLAGS": QUICK_GO,
           "KLAMM_FAIL_ON_WARNINGS": "1"}  # fmt: skip
    done = subprocess.run(["bash", "-ec", f"mkdir -p {folder}; cd {folder}\n{script}"], cwd=home, env=kept | env,
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, **USER)  # fmt: skip
    assert done.returncode == 0, done.stdout[-4000:] + done.stderr[-4000:]
    return done.stdout


def megabytes(home):
    return int(shell(home, ".", "du -sm .").split()[0])


def check_jars(repository):
    """Check that each module is installed, with the licence and its own module name."""
    poms = [pom.read_text() for pom in ROOT.glob("clients/jvm/*/pom.xml")]
    modules = []
    for artifact in (re.search(r"</parent>\s*<artifactId>(.*?)<", pom)[1] for pom in poms):
        with zipfile.ZipFile(min((repository / artifact / __version__).glob("*.jar"))) as jar:
            assert jar.read("META-INF/LICENSE") == (ROOT / "LICENSE").read_bytes()
            modules += re.findall(r"Automatic-Module-Name: (\S+)", jar.read("META-INF/MANIFEST.MF").decode())
    assert len(set(modules)) == len(poms) > 0


@pytest.fixture(scope="module")
def home():
    with tempfile.TemporaryDirectory() as name:
        os.chmod(name, 0o777)
        home = Path(name, "home")
        files = run("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", *SOURCES, cwd=ROOT)
        for file in filter(Path.is_file, (ROOT / each for each in files.split("\0"))):
            copy = Path(name, "source", file.relative_to(ROOT))
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(file, copy)
        shell(Path(name), "home", "cp -R ../source klamm")
        yield home
        shell(Path(name), ".", "chmod -R u+w home; rm -rf home")


@pytest.mark.parametrize(
    ("guide", "green"),
    [("node", r"pass 1\n"), ("go", r"\nok\s+shop"), ("java", r"Tests run: 1, Failures: 0, Errors: 0")],
    ids=["node", "go", "java"],
)
def test_the_first_test_is_green(home, guide, green):
    commands, script = script_of(guide)
    size, start = megabytes(home), time.monotonic()
    output = shell(home, f"{guide}-shop", script)
    seconds = time.monotonic() - start
    print(f"\n{guide}: {len(commands)} commands, {seconds:.0f} s, {megabytes(home) - size} MB", end="")
    print(f", load {os.getloadavg()[0]:.1f}", *commands, sep="\n  ")
    assert re.search(green, output), output
    if guide == "java":
        check_jars(home / ".m2/repository/dev/klamm")


@pytest.mark.parametrize(
    ("manager", "lock", "frozen"),
    [
        ("npm", "", "npm ci"),
        pytest.param(
            "pnpm@10.18.0",
            "pnpm-lock.yaml",
            "pnpm install --frozen-lockfile",
            marks=pytest.mark.soak("repeats a slow test of npm"),
        ),
        pytest.param(
            "yarn@1.22.22",
            "yarn.lock",
            "yarn install --frozen-lockfile",
            marks=pytest.mark.soak("repeats a slow test of npm"),
        ),
        pytest.param(
            "@yarnpkg/cli-dist@4.10.3",
            "yarn.lock",
            "yarn install --immutable",
            marks=pytest.mark.soak("repeats a slow test of npm"),
        ),
    ],
)
def test_a_lock_file_fits_another_build(home, manager, lock, frozen):
    folder = re.sub(r"\W", "", manager)
    setup = f"npm install --prefix ~/.{folder} {manager}; PATH=~/.{folder}/node_modules/.bin:$PATH; touch {lock}"
    node = "yarn node" if "yarn" in manager else "node"
    script = f"""{setup if lock else ""}
        echo '{{"name": "shop"}}' >package.json
        python3 ../klamm/tools/install.py node
        rm -rf node_modules .yarn .pnp.* ../klamm/dist/node ~/.npm/_cacache
        node ../klamm/clients/node/pack.js --library ../klamm/dist/node
        {frozen}
        {node} -e 'require("klamm").start().then((cluster) => cluster.stop()).then(() => console.log("stopped"))'"""
    assert "stopped" in shell(home, folder, script)


@pytest.mark.soak("installs older test runners")
def test_beside_older_test_runners(home):
    test = 'test("a", async () => { await (await start()).stop(); }, 60000);'
    script = f"""npm init -y; npm install --save-dev jest@28.1.3 vitest@1.6.1
        python3 ../klamm/tools/install.py node
        echo 'const {{ start }} = require("klamm"); {test}' >a.test.js
        echo 'import {{ start }} from "klamm"; import "klamm/vitest";' >b.test.mjs
        echo 'import {{ test }} from "vitest"; {test}' >>b.test.mjs
        npx jest --env klamm/jest a.test.js; npx vitest run b.test.mjs"""
    assert re.search(r"1 passed", shell(home, "older", script))
