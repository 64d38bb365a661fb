"""Runs the examples in the last release's README and manual on the checkout.

The first tests of the Java, Node and Go guides run in `compat/features/packages/test_guides.py`.
"""

import ast
import inspect
import re
from functools import partial
from pathlib import Path

import pytest

from compat.features.frameworks import guide as frameworks
from compat.features.programs.pages import WITH_OWN_TESTS, blocks_in, run_commands, run_python, unrun_commands
from compat.harness.kafka_jars import ROOT
from compat.promises import RELEASES
from compat.promises.manual import EXCUSES, check, git, released, skip_if_current
from klamm import __version__
from klamm.cli.main import parser
from klamm.testing import Cluster

pytestmark = pytest.mark.needs("unshare", "ip", "curl", "jq")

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


@pytest.mark.parametrize("framework", frameworks.APPLICATIONS)
def test_a_frameworks_tests_pass(framework, tmp_path):
    extract = partial(frameworks.source_of, framework)
    skip_if_current(frameworks.PAGE, extract)
    check(frameworks.PAGE, extract, partial(frameworks.run_tests, framework), tmp_path)


def test_each_excuse_names_a_step_of_this_version_and_changes_its_page():
    section = (ROOT / "CHANGELOG.md").read_text("utf-8").split("\n## ")[1]
    assert section.startswith(f"{__version__}\n")
    steps = re.findall(r"^- \*\*(.+?)\*\*", " ".join(section.split("\n  ")), re.MULTILINE)
    for excuse in EXCUSES:
        assert excuse["step"] in steps
        assert excuse["old"] in released(excuse["page"])
