"""Terraform creates, changes, imports and destroys event source mappings. After each step its plan has no difference."""

import json

import boto3
from cluster import NAME, thalweg
from work import Work

api, work = boto3.client("lambda"), Work("mappings.tf")
for function in ("mail", "crm"):
    thalweg("function", "put", f"{NAME}-{function}")


def uuid(function):
    [mapping] = api.list_event_source_mappings(FunctionName=f"{NAME}-{function}")["EventSourceMappings"]
    return mapping["UUID"]


PLAIN = {"paused": False, "lanes": 1, "dead_letters": None, "retries": None, "filters": []}
FULL = {
    "paused": True,
    "lanes": 4,
    "dead_letters": f"{NAME}.dead",
    "retries": 2,
    "filters": ['{"data":{"type":["paid"]}}'],
}
for step, declared in enumerate((PLAIN, FULL, PLAIN), 1):
    work.apply(step)
    trigger = json.loads(thalweg("trigger", "describe", uuid("mail"), "-o", "json").splitlines()[0])
    assert {name: trigger[name] for name in declared} == declared, trigger

for before, after in work.import_again(
    {f"aws_lambda_event_source_mapping.{name}": uuid(name) for name in ("mail", "crm")}
):
    assert before == after, (before, after)

work.destroy()
assert NAME not in thalweg("trigger", "ls") + thalweg("deliver", "ls")
