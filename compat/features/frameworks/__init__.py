"""The guides to testing FastStream, Quix Streams and FastAPI applications, run as they are. See `test_guides.py`."""
