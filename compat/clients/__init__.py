"""The client libraries, which all run the same steps.

Begin with `scenario.py`; `drive/` speaks with the programs in other languages.
"""
