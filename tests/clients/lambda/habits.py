"""Mocks with the habits of AWS's runtimes for Ruby and .NET."""

import http.client
import re
import time
from contextlib import closing

from cluster import NAME, eventually, thalweg
from runtimes import DEAD, NODES, as_json, create_trigger, put_function, write


def as_ruby(method, path, body=None):
    """Closes its connection after each request, and does not announce that."""
    with closing(http.client.HTTPConnection(NODES[0], timeout=120)) as connection:
        path = f"/functions/{NAME}/2018-06-01/runtime/invocation/{path}"
        connection.request(method, path, body, {"User-Agent": "aws-lambda-ruby/3.3"})
        response = connection.getresponse()
        response.read()
        return response.headers


put_function(NAME)
create_trigger(NAME)
write(0)
invocation = as_ruby("GET", "next")["Lambda-Runtime-Aws-Request-Id"]
time.sleep(0.3)
assert as_json("function", "describe", NAME)[0]["running_invocations"] == 1, "the invocation goes on"
as_ruby("POST", f"{invocation}/response", "{}")
eventually("the record is done", lambda: as_json("trigger", "describe", NAME)[0]["records_waiting"] == 0)
assert as_json("dead-letters", "ls", DEAD) == []

# .NET limits its heap to this size.
said = thalweg("function", "run", NAME, "--", "sh", "-c", "echo heap=$AWS_LAMBDA_FUNCTION_MEMORY_SIZE", succeeds=False)
assert int(re.search(r"heap=(\d+)", said)[1]) > 512, said
