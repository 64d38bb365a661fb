"""The share coordinator (KIP-932) is imported when a broker leads a partition of `__share_group_state`.

Begin with `share_shard.py`.
"""

from typing import Final

SHARE_STATE_TOPIC: Final = "__share_group_state"
