"""Encoded records, as Protobuf's library reads them."""

from itertools import product

from thalweg import _put_record
from thalweg._proto.plain_pb2 import PutRecord, PutRequest


def test_joined_records_are_a_request_whatever_their_lengths():
    sizes = [*range(300), *range(16_000, 16_400, 7), *range(2**21 - 2, 2**21 + 2)]
    for key, hash_key in product(["k", "é" * 64, "🌊" * 256], ["", "0", str(2**128 - 1)]):
        records = [PutRecord(partition_key=key, data=b"\x80" * size, explicit_hash_key=hash_key) for size in sizes]
        parts = [_put_record.encode(key.encode(), record.data, hash_key.encode()) for record in records]
        joined = PutRequest(number=7).SerializeToString() + b"".join(parts)
        assert PutRequest.FromString(joined) == PutRequest(number=7, records=records)
