"""The documentation of the settings. Each setting has one `Row`, with a description and its effect in klamm.

Begin with `row.py`. The rows are imported only to log a warning, to serve DescribeConfigs with documentation, and to
generate docs/reference/settings.md. A test that checks the effect of some settings lists their names in the pytest mark
`settings`.
"""
