"""Tests the installation that the Java, Node and Go guides describe.

The current and the released guides share the home and a copy of the checkout. So the archive is built only once, and
Maven and Go fill their caches once. `-s` prints the commands, the seconds and the megabytes until the first green test;
to measure one guide alone, add `-k 'green and java'`.
"""

import os
import re
import time
import tomllib
import zipfile

import pytest

from compat.features.packages.guides import GREEN, fresh_home, script_of, shell
from compat.harness.kafka_jars import ROOT
from compat.promises.manual import check, released, skip_if_current
from klamm import __version__

pytestmark = [pytest.mark.needs("mvn", "node", "go", "git"), pytest.mark.timeout(900)]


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
    with fresh_home() as path:
        yield path


@pytest.mark.parametrize("guide", GREEN)
def test_the_first_test_is_green(home, guide):
    commands, script = script_of((ROOT / f"docs/guides/{guide}.md").read_text())
    size, start = megabytes(home), time.monotonic()
    output = shell(home, f"{guide}-shop", script)
    seconds = time.monotonic() - start
    print(f"\n{guide}: {len(commands)} commands, {seconds:.0f} s, {megabytes(home) - size} MB", end="")
    print(f", load {os.getloadavg()[0]:.1f}", *commands, sep="\n  ")
    assert re.search(GREEN[guide], output), output
    if guide == "java":
        check_jars(home / ".m2/repository/dev/klamm")


@pytest.mark.parametrize("guide", GREEN)
def test_the_last_releases_first_test_passes(home, guide, tmp_path):
    version = tomllib.loads(released("pyproject.toml"))["project"]["version"]

    def extract(text):
        return script_of(text.replace(version, __version__))[1]  # every upgrade changes the version in a build

    def run(script, folder):
        shell(home, ".", "rm -rf .m2/repository/dev/klamm .cache/klamm/installed")  # what today's guides have installed
        assert re.search(GREEN[guide], shell(home, folder.name + guide, script))

    skip_if_current(f"docs/guides/{guide}.md", extract)
    check(f"docs/guides/{guide}.md", extract, run, tmp_path)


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
