"""Every planted bug fails its test, and no correct application does."""

import re

import pytest

from tests.testing.judge.matrix import CELLS, INPUTS, failure

REASONS = {
    "": "^$",
    "dead letter": "but topic orders-dlq has 1|returned too early|the test's assertion|expect: topic orders-dlq has",
    "dead letter in -dlt": "did you mean orders-dlt",
    "duplicate": "but topic invoices has 2|returned too early|more often than expected|1 more record after",
    "no invoice": "has 0 of 1 (committed|expected) records",
    "refund": '"type": "refund"|the test\'s assertion',
    "reads another topic": "nobody has read|reads the empty topic|has 0 of 1 |a lag of 1, in orders-0",
    "starts at latest": "set auto.offset.reset to earliest|has started after these records|has 0 of 1 expected",
    "ends": "timed out",
    "always fails": "delivery attempts",
}
"""What the error must say, so that a cell does not count for another reason."""
OTHER_INPUTS = pytest.mark.only_in_all("another cell has the same check, bug and timing with another input")


def case(number, cell):
    """Let consecutive rows of the matrix take turns with the inputs. Only `produce` shows an unread input by itself."""
    row = number // len(INPUTS)
    is_chosen = cell.input == ("produce" if cell.bug == "reads another topic" else INPUTS[row % len(INPUTS)])
    return pytest.param(cell, id=str(cell), marks=[] if is_chosen else [OTHER_INPUTS])


@pytest.mark.parametrize("cell", [case(number, cell) for number, cell in enumerate(CELLS)])
def test_cell(cell):
    reason = failure(cell)
    assert re.search(REASONS[cell.bug], reason), reason
