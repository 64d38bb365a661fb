"""Tests that the links, files and commands in the documentation exist. `compat/features/programs` runs the examples."""

import importlib.util
import json
import re
import tomllib
from functools import cache
from pathlib import Path

import pytest

from compat.features.programs.pages import unrun_commands
from compat.kit.pages import DEFAULT, KLAMM, anchor
from compat.kit.text import share
from klamm import testing
from klamm.cli.main import parser
from klamm.kproto import errors
from tools.docs.pages import generated

ROOT = Path(__file__).parents[1]
BESIDE_THE_CODE = "klamm/**", "compat/**", "clients", "clients/*", "tools/*", "tests/sim", "container", ".ci"
READMES = [page for folder in BESIDE_THE_CODE for page in ROOT.glob(f"{folder}/*.md")]
PAGES = sorted([*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), *READMES])
MANUAL = [page for page in PAGES if page.is_relative_to(ROOT / "docs")]
PAGE_NAME = r"(?:docs|klamm|compat)/[\w/-]+\.md"
pages = pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))


@cache
def text(page):
    return page.read_text(encoding="utf-8")


@pages
def test_links(page):
    for path, fragment in re.findall(r"\]\((?!https?:)([^)#\s]*)#?([^)\s]*)\)", text(page)):
        target = (page.parent / path).resolve() if path else page
        assert target.exists(), path
        assert page not in MANUAL or target.is_relative_to(ROOT / "docs"), f"{path} is not part of the site"
        if fragment and not target.match("reference/python-*.md"):  # `make docs` creates and checks their anchors
            assert fragment in map(anchor, re.findall(r"^#+ (.*)", text(target), re.MULTILINE)), f"{path}#{fragment}"


@pages
def test_modules_targets_and_files(page):
    for module in re.findall(r"python -m ((?:klamm|compat|tests|tools)(?:\.\w+)+)", text(page)):
        assert importlib.util.find_spec(module), module
    for target in re.findall(r"(?:`|^ *)make ([a-z-]+)(?:`|  |$)", text(page), re.MULTILINE):
        assert re.search(rf"^{target}:", text(ROOT / "Makefile"), re.MULTILINE), target
    for path in re.findall(r"`((?:klamm|compat|tests|tools|docs)/[\w./-]*)`", text(page)):
        assert (ROOT / path).exists() or path == "klamm/kit/compat", path  # that is in the wheel


@pages
def test_commands_that_are_not_run_have_valid_options(page):
    for words in unrun_commands(text(page)):
        parser(words[0]).parse_args(words)


def test_the_messages_of_troubleshooting_are_klamms():
    source = re.sub(r'"\s+f?"', "", "".join(path.read_text("utf-8") for path in ROOT.glob("klamm/**/*.py")))
    page = text(ROOT / "docs/guides/troubleshooting.md")
    quoted = re.findall(r"(?:^\| |log has )`([^`]+)`", page, re.MULTILINE)
    composed = ["unknown broker setting"]  # tests/cli has it
    assert [message for message in quoted if message not in source and not hasattr(errors, message)] == composed


def test_the_readme_has_the_measured_figures():
    readme, report = " ".join(text(ROOT / "README.md").split()), json.loads(text(KLAMM))
    assert f"**{share(report)} of {report['answers']:,} responses are equal**" in readme
    assert report["unexplained"] == 0
    assert f"(docs/reference/test-profile.md), {share(json.loads(text(DEFAULT)))} are equal" in readme


def test_architecture_names_each_file_with_its_folder():
    paths = re.findall(r"`([\w./]+(?:\.py|\.c|/))`", text(ROOT / "ARCHITECTURE.md"))
    missing = [path for path in paths if not (ROOT / "klamm" / path).exists() and not (ROOT / path).exists()]
    assert len(paths) > 40 and missing == []


def test_the_files_that_a_package_names_exist():
    named = [
        (package.parent, path)
        for package in ROOT.glob("klamm/**/__init__.py")
        for path in re.findall(r"`([\w./]+(?:\.py|\.c|/))`", text(package).split('"""')[1])
    ]
    missing = [
        f"{folder.name}: {path}"
        for folder, path in named
        if not any((base / path).exists() for base in (folder, *folder.parents) if base.is_relative_to(ROOT))
    ]
    assert len(named) > 300 and missing == []


def test_the_python_reference_has_every_public_name():
    reference = "".join(map(text, ROOT.glob("docs/reference/python-*.md")))
    assert [name for name in testing.__all__ if f"::: klamm.testing.{name}\n" not in reference] == ["Record"]
    assert "::: klamm.control.results\n" in reference  # which has Record


def test_generated_files_are_current():
    assert [path.name for path, content in generated().items() if text(path) != content] == [], "python -m tools.docs"


@pytest.mark.parametrize("page", MANUAL, ids=lambda page: page.name)
def test_the_site_loads_nothing_from_other_hosts(page):
    # The theme downloads its script for Mermaid diagrams.
    assert re.findall(r"```mermaid|!\[[^]]*\]\(https?:|<script|<img|<iframe", text(page)) == []


def test_every_page_is_in_the_navigation():
    navigation = json.dumps(tomllib.loads(text(ROOT / "tools/docs/zensical.toml"))["project"]["nav"])
    listed = [ROOT / "docs" / name for name in re.findall(r'"([^"]+\.md)"', navigation)]
    assert sorted(listed) == MANUAL


def test_the_pages_that_the_source_names_exist():
    named = {name for path in ROOT.glob("klamm/**/*.py") for name in re.findall(PAGE_NAME, text(path))}
    assert named and [name for name in named if not (ROOT / name).exists()] == []


def test_the_overview_leads_to_every_guide():
    overview = text(ROOT / "docs/index.md")
    assert [page.name for page in ROOT.glob("docs/guides/*.md") if f"(guides/{page.name})" not in overview] == []


def test_every_variable_in_the_server_is_documented():
    sources = [*ROOT.glob("klamm/**/*.py"), ROOT / "container/klamm-run"]
    variables = {name for path in sources for name in re.findall(r'"(KLAMM_[A-Z_]+)"', text(path))}
    page = text(ROOT / "docs/reference/environment-variables.md")
    assert variables and [name for name in variables if f"`{name}" not in page] == []
