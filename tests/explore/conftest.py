"""The fixture that the tests of `klamm explore` share."""

import shutil
from pathlib import Path

import pytest


@pytest.fixture
def project(tmp_path):
    return shutil.copytree(Path(__file__).with_name("apps"), tmp_path / "project")
