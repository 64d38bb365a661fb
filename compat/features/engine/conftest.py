"""Keeps these tests from using any container engine that they have not started themselves."""

import pytest


@pytest.fixture(scope="module", autouse=True)
def _no_container_engine(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("DOCKER_HOST", f"unix://{tmp_path_factory.getbasetemp() / 'none.sock'}")
        yield
