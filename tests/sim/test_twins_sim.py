"""The stateless C functions against their Python twins. For more seeds: `python -m tests.sim.twins`."""

from unittest import mock

import pytest

from klamm import native
from tests.log.cleaner.cleaned_batches import batch, clean
from tests.log.cleaner.generated_logs import without_native_code
from tests.sim import twins

pytestmark = pytest.mark.skipif(not native.IS_ON, reason="klamm has no native part")


@pytest.mark.parametrize("check", twins.CHECKS, ids=lambda check: check.__name__)
def test_the_twins_agree_on_sound_and_damaged_input(check, monkeypatch):
    monkeypatch.setattr(twins, "CHECKS", {check: twins.CHECKS[check]})
    totals = twins.run(range(40))
    if f"{check.__name__} unsupported CPU" in totals:
        pytest.skip("not applicable: this CPU cannot run the C twin")
    assert totals[f"{check.__name__} accepted"] > 2
    if check is not twins.check_murmur2:  # any bytes have a hash
        assert totals[f"{check.__name__} refused"] > 2


@pytest.mark.parametrize("name", ["scan_keys", "copy_records", "put_offsets", "get_offsets"])
def test_the_cleaner_uses_a_c_twin_exactly_if_it_is_enabled(name):
    if not native.c.HAS_FAST_CRC32C:
        pytest.skip("not applicable: this CPU cannot run all C twins")
    replaced = batch((0, "a", "1"), (1, "a", "2"))
    # The buffer is so small that the Python map, too, uses its table.
    with mock.patch.object(native.c, name, wraps=getattr(native.c, name)) as twin:
        with without_native_code():
            clean(replaced, buffer_bytes=24 * 4)
        assert not twin.called
        clean(replaced, buffer_bytes=24 * 4)
        assert twin.called
