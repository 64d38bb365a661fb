"""klamm and real Kafka read, repair and compact the same files, with the same result.

Begin with `shared_directory/`.
"""
