"""Each setting has one hand-written row here: a sentence about it, and its effect in klamm.

Begin with `row.py`. The rows are only imported for a warning, for DescribeConfigs with documentation, and for
docs/reference/settings.md. A test of an effect names its settings with the mark `settings`.
"""
