"""The archives are built once for a run, unless the variable KLAMM_ARCHIVES names a folder that has them."""

import os
import shutil
from functools import cache
from pathlib import Path

import pytest

from klamm import __version__
from tools.release import archives
from tools.release.platforms import this_target

_NEEDED = ("sh", "bash", "env", "dirname", "readlink", "uname", "which", "ls", "expr", "tr", "sed", "java", "mvn",
           "node", "npm", "npx", "go")  # fmt: skip


@pytest.fixture(scope="session")
def archive_for(tmp_path_factory):
    given = os.environ.get("KLAMM_ARCHIVES")
    folder = Path(given) if given else tmp_path_factory.mktemp("archives")
    return cache(lambda name: folder / f"klamm-{__version__}-{name}.zip" if given else archives.build(name, folder))


@pytest.fixture(scope="session")
def archive(archive_for):
    """This machine's archive."""
    return archive_for(this_target())


@pytest.fixture(scope="session")
def without_python(tmp_path_factory):
    """An environment whose PATH has the tools of other languages, but no Python and no klamm."""
    folder = tmp_path_factory.mktemp("path")
    for name in _NEEDED:
        if path := shutil.which(name):
            (folder / name).symlink_to(path)
    kept = {name: text for name, text in os.environ.items() if not name.startswith(("KLAMM_", "PYTHON", "VIRTUAL_ENV"))}
    return kept | {"PATH": str(folder)}
