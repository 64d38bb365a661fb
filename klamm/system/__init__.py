"""What klamm needs of the operating system: sockets, descriptors and text files.

Begin with `tcp.py`.
"""
