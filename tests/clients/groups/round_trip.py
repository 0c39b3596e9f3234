"""Writes four large records with the library, and prints how many of them a worker receives."""

import os
from itertools import islice

import thalweg

STREAM = os.environ["STREAM"]
DATA = os.urandom(500_000)

thalweg.Streams().create(STREAM, shards=2)
thalweg.Groups().create(STREAM, "readers")
with thalweg.Producer(STREAM) as producer:
    for key in "abcd":
        producer.send(key, DATA).result()
with thalweg.Worker(STREAM, "readers") as worker:
    print(sum(record.data == DATA for record in islice(worker, 4)))
