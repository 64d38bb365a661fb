"""One broker is killed under load, again and again. `__main__.py` combines the usual load with the usual fault."""
