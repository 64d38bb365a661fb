"""The transaction coordinator, which stores the state of transactional ids and completes their transactions.

Begin with `transitions.py`, the state machine. The modules are imported only when a broker leads a partition of
`__transaction_state`.

The rules are functions from one state of a transactional id to the next. Once the decision to commit or abort is
durable, `markers.py` sends markers to the partition leaders until all have them. A new coordinator resumes that work.
"""

from typing import Final

TRANSACTION_STATE_TOPIC: Final = "__transaction_state"
