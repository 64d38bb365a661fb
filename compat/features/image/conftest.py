"""Fixtures for the image, and for the environment of programs that start containers from it."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from compat.features.image.engine import IMAGE, Engine, NoEngine, find_engine


@pytest.fixture(scope="session")
def engine() -> Engine:
    """The engine, which has the image."""
    try:
        found = find_engine()
    except NoEngine as error:
        pytest.skip(str(error))
    if not found.succeeds("image", "inspect", IMAGE):
        pytest.skip(f"there is no image {IMAGE}: make image")
    return found


@pytest.fixture(scope="session")
def service(engine: Engine, tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, str]]:
    """The environment for programs that use Docker's API. Each removes its own containers."""
    with engine.service(tmp_path_factory.mktemp("engine")) as environment:
        yield environment


@pytest.fixture
def full_service(engine: Engine, service: dict[str, str]) -> dict[str, str]:
    """`service`, if it reports published ports as Docker does."""
    if engine.is_podman and int(engine.run("version", "--format", "{{.Client.Version}}").partition(".")[0]) < 5:
        pytest.skip("podman before 5.0 does not report the addresses of published ports, which this module needs")
    return service
