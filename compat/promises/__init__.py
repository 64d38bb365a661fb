"""Guards the two promises to users.

`manual.py` takes the last release's manual from git, and `test_examples.py` runs its examples on the checkout.
`test_stored_data.py` opens the data that each release has stored.
"""

RELEASES = ("ff7ee4bd", "ecc54f78", "9b5eb930", "2579f704", "d0963003", "74bb4128", "c932d5b", "aa29901")
"""The released commits, newest first."""
