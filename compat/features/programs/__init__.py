"""The examples of docs/programs.md, run as they are."""
