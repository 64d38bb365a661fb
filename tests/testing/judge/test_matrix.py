"""Every planted bug fails its check or gets a warning, and no correct application does."""

import pytest

from tests.testing.judge.matrix import CELLS, INPUTS, verdict

OTHER_INPUTS = pytest.mark.only_in_all("another cell has the same check, bug and timing with another input")


def case(number, cell):
    """Let consecutive rows of the matrix take turns with the inputs. Only `produce` shows an unread input by itself."""
    row = number // len(INPUTS)
    is_chosen = cell.input == ("produce" if cell.bug == "reads another topic" else INPUTS[row % len(INPUTS)])
    return pytest.param(cell, id=str(cell), marks=[] if is_chosen else [OTHER_INPUTS])


@pytest.mark.parametrize("cell", [case(number, cell) for number, cell in enumerate(CELLS)])
def test_cell(cell):
    outcome, reason = verdict(cell)
    assert outcome in (("fails", "warns") if cell.bug else ("passes",)), reason
