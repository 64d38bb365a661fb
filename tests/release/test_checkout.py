"""What a release needs from the checkout and from the machine that builds it."""

import shutil
import subprocess

import pytest

from compat.promises import RELEASES
from klamm import __version__
from tools.release import programs
from tools.release.programs import ROOT


def git(*arguments):
    if shutil.which("git") is None or not (ROOT / ".git").exists():
        pytest.skip("this is not a git clone")
    return subprocess.run(["git", "-C", ROOT, *arguments], capture_output=True, check=False).stdout


@pytest.mark.parametrize(
    ("file", "has_crlf"),
    [
        ("klamm/console/pages/vendor/preact-htm.js", False),
        (".ci/run", False),
        ("tools/release/archive/klamm.cmd", True),
    ],
)
def test_a_checkout_on_windows_keeps_the_line_ends(file, has_crlf):
    content = git("-c", "core.autocrlf=true", "cat-file", "--filters", f":{file}")
    assert (b"\n" in content, b"\r\n" in content) == (True, has_crlf)


def test_no_earlier_release_has_this_version():
    if not (earlier := git("show", f"{RELEASES[0]}:pyproject.toml")):
        pytest.skip("this clone lacks the history")
    assert b'\nversion = "' in earlier
    assert f'\nversion = "{__version__}"'.encode() not in earlier


def test_uv_trusts_the_certificates_of_the_system(monkeypatch):
    monkeypatch.delenv("UV_SYSTEM_CERTS", raising=False)
    monkeypatch.setattr(programs, "find_spec", bool)
    monkeypatch.setattr(programs, "run", lambda *_, env, text: env["UV_SYSTEM_CERTS"])
    assert programs.uv("--version") == "1"
