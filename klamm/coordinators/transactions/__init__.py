"""The transaction coordinator, which stores the state of transactional ids and completes their transactions.

Begin with `transitions.py`, the state machine. The modules are imported only when a broker leads a partition of
`__transaction_state`.
"""

from typing import Final

TRANSACTION_STATE_TOPIC: Final = "__transaction_state"
