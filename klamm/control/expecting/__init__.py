"""The `expect` control, which asserts exactly which records a topic has got since the test began.

Begin with `steps.py`, which has the control's steps. Two judges decide without I/O: `pairing.py` whether the records
are the expected ones, and `evidence.py` whether the application has dealt with its input. `output.py` and `input.py`
collect the facts for them. A passed `expect` becomes a standing check of `topic_data/absence.py`.
"""
