"""The guide to testing FastStream, Quix Streams and FastAPI applications, run as it is. See `test_guides.py`."""
