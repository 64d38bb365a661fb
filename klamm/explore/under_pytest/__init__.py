"""`pytest --klamm-explore`: the search of `klamm explore`, with existing tests in place of a seed and a command.

Begin with `hooks.py`. A test first runs as it is (`first_run.py`), and `exploration.py` then repeats it. In each
repetition (`repetition.py`) the search drives a `RunInTest` on another thread, while the test supplies the input and
starts the application. `observing.py` tells the application's requests from the test's own.
"""
