"""What tests create, with the ARNs that they write by hand."""

ORDERS = "arn:aws:kinesis:us-east-1:000000000000:stream/orders"
TABLE = {
    "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
    "BillingMode": "PAY_PER_REQUEST",
}
MAPPING = {"EventSourceArn": ORDERS, "StartingPosition": "TRIM_HORIZON", "MaximumRetryAttempts": 2}
LAKE = {
    "RoleARN": "arn:aws:iam::000000000000:role/firehose",
    "BucketARN": "arn:aws:s3:::lake",
    "BufferingHints": {"IntervalInSeconds": 0, "SizeInMBs": 1},
}
