"""A value that concurrent requests write and read, such as a setting or a committed offset.

Times are ticks of the model's counter. A read may return the value of any write, unless an acknowledged write began
after that write had ended, and ended before the read began.
"""

import math
from dataclasses import dataclass

ANY = "any value"
"""The value of a write whose result the model cannot predict."""


@dataclass
class Write:
    value: object
    began: float
    ended: float = math.inf
    """Infinite without a response, because a delayed request can still take effect."""
    is_acknowledged: bool = False


class Register:
    """Its initial value is None."""

    def __init__(self):
        self.writes = [Write(None, -2, -1, is_acknowledged=True)]

    def candidates(self, read_began):
        """Return the writes whose value a read may return."""
        newest = max(each.began for each in self.writes if each.is_acknowledged and each.ended < read_began)
        return [each for each in self.writes if each.ended > newest]

    def values(self, read_began):
        return [each.value for each in self.candidates(read_began)]

    def allows(self, value, read_began):
        values = self.values(read_began)
        return value in values or ANY in values
