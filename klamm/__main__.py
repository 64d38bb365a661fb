"""`python -m klamm`: the same as the `klamm` command."""

import os
import sys

if not sys.flags.safe_path and sys.path[0] == os.getcwd():
    del sys.path[0]  # a module in the user's folder must not replace one of Python's

from klamm.cli.main import main

sys.exit(main())
