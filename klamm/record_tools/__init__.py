"""Decodes, filters and copies records, for the console and for the commands.

Begin with the grammar in `filter_syntax.py`, and then `filter_compiler.py`. `selection.py` applies a filter to
consumed records, and `copying.py` sends them on. `write_check/` finds out if records would lose their meaning in their
target.

A filter warns from two sources. `filter_mistakes.py` reads only its text. `term_facts.py` counts what each term has met
in the records, and `filter_warnings.py` words the warnings. `diagnosis/` explains a field or value that was never
found, also for a test's `where`.
"""
