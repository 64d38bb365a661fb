"""The archives with Python, and the packages of clients/ as their users get them."""
