"""The documentation of the settings. Each setting has one `Row`, with a description and its effect in klamm.

Begin with `row.py`. The rows are imported only to log a warning, to serve DescribeConfigs with documentation, and to
generate docs/reference/settings.md. A test that checks the effect of settings names them with the pytest mark
`settings`.
"""
