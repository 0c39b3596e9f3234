"""Terraform creates, changes, imports and destroys lease tables. After each step its plan has no difference."""

import boto3
from cluster import NAME, thalweg
from work import Work

work = Work("tables.tf")
api = boto3.client("dynamodb")
TABLES = {f"aws_dynamodb_table.{name}": f"{NAME}-{name}" for name in ("leases", "locks", "plain")}
LEASE = {"TableName": f"{NAME}-leases", "Key": {"leaseKey": {"S": "a"}}, "ReturnValues": "ALL_NEW"}

for step in (1, 2, 3):
    work.apply(step)
    expression = "SET n = :one" if step == 1 else "SET n = (n + :one)"
    lease = api.update_item(**LEASE, UpdateExpression=expression, ExpressionAttributeValues={":one": {"N": "1"}})
    assert lease["Attributes"]["n"] == {"N": str(step)}, "a change keeps the items"

# A backup has the same form as a saved table.
for name in TABLES.values():
    saved = work.path / "saved.json"
    saved.write_text(thalweg("table", "save", name))
    api.delete_table(TableName=name)
    thalweg("table", "load", name, str(saved))

for before, after in work.import_again(TABLES):
    assert before == after, (before, after)

work.destroy()
assert NAME not in thalweg("table", "ls")
