"""Runs the examples in the last release's README and manual on the checkout.

An example that is broken on purpose needs an entry in `excuses.toml`. It must then fail as it is, and pass after the
upgrade step that the entry names.
"""

import ast
import inspect
import re
import subprocess
import tomllib
from functools import cache, partial
from pathlib import Path

import pytest

from compat.features.frameworks import guide as frameworks
from compat.features.packages.guides import GREEN, fresh_home, script_of, shell
from compat.features.programs.pages import WITH_OWN_TESTS, blocks_in, run_commands, run_python, unrun_commands
from compat.harness.kafka_jars import ROOT
from compat.promises import RELEASES
from klamm import __version__
from klamm.cli.main import parser
from klamm.testing import Cluster

pytestmark = pytest.mark.needs("unshare", "ip", "curl", "jq")

_CHANGES = tomllib.loads(Path(__file__).with_name("excuses.toml").read_text("utf-8"))
EXCUSES, RACES = _CHANGES.get("excuse", []), _CHANGES.get("race", [])


def git(*arguments):
    done = subprocess.run(["git", "-C", ROOT, *arguments], capture_output=True, encoding="utf-8", check=False)
    assert done.returncode == 0, f"{done.stderr}The guard needs a clone with its history: git fetch --unshallow"
    return done.stdout


def changed(page, text, changes):
    for change in changes:
        if change["page"] == page:
            text = text.replace(change["old"], change["new"])
    return text


@cache
def released(path):
    return changed(path, git("show", f"{RELEASES[0]}:{path}"), RACES)


def upgraded(page):
    """Return a released page after this version's upgrade steps."""
    return changed(page, released(page), EXCUSES)


def check(page, extract, run, tmp_path):
    """Run what `extract` takes from a page. If an excuse changes that, the released form must fail."""
    before, after = extract(released(page)), extract(upgraded(page))
    run(after, tmp_path)
    if before != after:
        (tmp_path / "released").mkdir()
        with pytest.raises((subprocess.CalledProcessError, SystemExit, AssertionError, AttributeError, TypeError)):
            run(before, tmp_path / "released")


FILES = git("ls-tree", "-r", "--name-only", RELEASES[0], "README.md", "docs").split()
PAGES = [path for path in FILES if path.endswith(".md")]
RUNNERS = {"sh": run_commands, "python": run_python}


@pytest.mark.parametrize(
    ("page", "language"),
    [
        (page, language)
        for page in PAGES
        for language in RUNNERS
        if Path(page).name not in WITH_OWN_TESTS and blocks_in(released(page), language)
    ],
)
def test_the_blocks_of_a_page_run(page, language, tmp_path):
    check(page, partial(blocks_in, language=language), RUNNERS[language], tmp_path)


@pytest.mark.parametrize("page", [page for page in PAGES if unrun_commands(released(page))])
def test_the_other_commands_have_valid_options(page, tmp_path):
    check(
        page, unrun_commands, lambda commands, _: [parser(words[0]).parse_args(words) for words in commands], tmp_path
    )


def calls_of_a_cluster(text):
    """Return the method, the number of positional arguments and the keywords of each call in a page's ```py blocks."""
    blocks = re.findall(r"^```py\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)
    return [
        (match[1], len(node.args), [each.arg for each in node.keywords if each.arg])
        for block in blocks
        for node in ast.walk(ast.parse(block))
        if isinstance(node, ast.Call) and (match := re.fullmatch(r"\w*cluster\.(\w+)", ast.unparse(node.func)))
    ]


@pytest.mark.parametrize("page", [page for page in PAGES if calls_of_a_cluster(released(page))])
def test_the_calls_in_fragments_have_valid_arguments(page, tmp_path):
    def bind(calls, _):
        for method, count, keywords in calls:
            inspect.signature(getattr(Cluster, method)).bind(None, *[None] * count, **dict.fromkeys(keywords))

    check(page, calls_of_a_cluster, bind, tmp_path)


def skip_if_current(page, extract):
    """Leave out a slow example that the checkout's manual still has, because `compat/features` runs it."""
    if (ROOT / page).exists() and extract(released(page)) == extract((ROOT / page).read_text("utf-8")):
        pytest.skip("not applicable: the current manual has the same example")


@pytest.mark.parametrize("framework", frameworks.APPLICATIONS)
def test_a_frameworks_tests_pass(framework, tmp_path):
    extract = partial(frameworks.source_of, framework)
    skip_if_current(frameworks.PAGE, extract)
    check(frameworks.PAGE, extract, partial(frameworks.run_tests, framework), tmp_path)


@pytest.fixture(scope="module")
def home():
    with fresh_home() as path:
        yield path


@pytest.mark.needs("mvn", "node", "go", "git")
@pytest.mark.timeout(900)
@pytest.mark.parametrize("guide", GREEN)
def test_a_packages_first_test_is_green(guide, home, tmp_path):
    version = tomllib.loads(released("pyproject.toml"))["project"]["version"]

    def extract(text):
        return script_of(text.replace(version, __version__))[1]  # every upgrade changes the version in a build

    def run(script, folder):
        assert re.search(GREEN[guide], shell(home, folder.name + guide, script))

    skip_if_current(f"docs/guides/{guide}.md", extract)
    check(f"docs/guides/{guide}.md", extract, run, tmp_path)


def test_each_excuse_names_a_step_of_this_version_and_changes_its_page():
    section = (ROOT / "CHANGELOG.md").read_text("utf-8").split("\n## ")[1]
    assert section.startswith(f"{__version__}\n")
    steps = re.findall(r"^- \*\*(.+?)\*\*", " ".join(section.split("\n  ")), re.MULTILINE)
    for excuse in EXCUSES:
        assert excuse["step"] in steps
        assert excuse["old"] in released(excuse["page"])
