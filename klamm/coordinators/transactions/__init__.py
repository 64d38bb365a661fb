"""The transaction coordinator is imported when a broker leads a partition of `__transaction_state`.

Begin with `transitions.py`, which has the rules.
"""

from typing import Final

TRANSACTION_STATE_TOPIC: Final = "__transaction_state"
