"""A local time zone that is not UTC, so that a datetime without a zone is ambiguous on every machine."""

import time

import pytest


@pytest.fixture(scope="module")
def two_hours_east():
    if not hasattr(time, "tzset"):
        pytest.skip("not applicable: this system cannot change a process's time zone")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "EET-2")
        time.tzset()
        yield
    time.tzset()
