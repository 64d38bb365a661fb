"""Scripts that import a version of klamm, and print a part of its surface as JSON: the items of each subject.

They run in that version's own tree, whose kit declares the options of `klamm compat`. So they cannot import each other,
or anything else from compat/. Two of them get the documented and the recorded names as a JSON list on stdin.
"""
