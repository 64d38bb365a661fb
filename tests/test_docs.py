"""What the pages name exists. `compat/features/programs` runs their examples."""

import importlib.util
import json
import re
import shlex
from functools import cache
from pathlib import Path

import pytest

from compat.bench import page as benchmarks
from compat.kit.pages import KLAMM, anchor
from compat.kit.text import share
from klamm.cli.main import COMMANDS, parser
from klamm.kproto import errors

ROOT = Path(__file__).parents[1]
PAGES = sorted([*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), *ROOT.glob("compat/**/*.md")])
pages = pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))


@cache
def text(page):
    return page.read_text(encoding="utf-8")


@pages
def test_links(page):
    for path, fragment in re.findall(r"\]\((?!https?:)([^)#\s]*)#?([^)\s]*)\)", text(page)):
        target = (page.parent / path).resolve() if path else page
        assert target.exists(), path
        if fragment:
            assert fragment in map(anchor, re.findall(r"^#+ (.*)", text(target), re.MULTILINE)), f"{path}#{fragment}"


@pages
def test_modules_targets_and_files(page):
    for module in re.findall(r"python -m ((?:klamm|compat|tests)(?:\.\w+)+)", text(page)):
        assert importlib.util.find_spec(module), module
    for target in re.findall(r"(?:`|^ *)make ([a-z-]+)(?:`|  |$)", text(page), re.MULTILINE):
        assert re.search(rf"^{target}:", text(ROOT / "Makefile"), re.MULTILINE), target
    for path in re.findall(r"`((?:klamm|compat|tests|docs)/[\w./-]*)`", text(page)):
        assert (ROOT / path).exists() or path == "klamm/kit/compat", path  # that is in the wheel


@pages
def test_commands_that_are_not_run_have_valid_options(page):
    for line in re.findall(r"^    (klamm \w[^#|>\n]*)", text(page).replace("\\\n", ""), re.MULTILINE):
        words = shlex.split(line.partition("   ")[0])[1:]
        is_synopsis = "[" in line or "..." in line
        if not is_synopsis and words[0] in COMMANDS:
            parser(words[0]).parse_args(words)


def test_the_messages_of_troubleshooting_are_klamms():
    source = re.sub(r'"\s+f?"', "", "".join(path.read_text("utf-8") for path in ROOT.glob("klamm/**/*.py")))
    page = text(ROOT / "docs/guides/troubleshooting.md")
    quoted = re.findall(r"(?:^\| |log has )`([^`]+)`", page, re.MULTILINE)
    composed = ["unknown broker setting"]  # tests/cli has it
    assert [message for message in quoted if message not in source and not hasattr(errors, message)] == composed


def test_the_readme_has_the_measured_figures():
    readme, report = text(ROOT / "README.md"), json.loads(text(KLAMM))
    assert f"Of {report['answers']:,} responses,\n**{share(report)} are equal**" in readme
    assert report["unexplained"] == 0


def test_the_figures_are_those_of_the_stored_benchmark():
    for name, content in benchmarks.files(json.loads(text(ROOT / "docs/internals/benchmarks.json"))).items():
        assert text(benchmarks.DOCS / name) == content
    rows = text(ROOT / "README.md").partition("(docs/internals/benchmarks.md)")[2].partition("\n\n")[0].splitlines()[2:]
    assert len(rows) == 3 and [row for row in rows if row not in text(ROOT / "docs/internals/benchmarks.md")] == []
