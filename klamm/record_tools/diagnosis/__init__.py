"""Finds out why a filter's term has matched nothing, for the commands' filters and for a test's `where` alike.

Each filter lowers its terms to `Sought`, and shows the records to one `FieldSurvey` per term (`survey.py`). `judge.py`
turns those facts into a `Diagnosis`, without I/O. The filter then words the remedy in its own syntax.
"""
