"""What programs need beside AWS's clients: the command `thalweg`, and the folders that stand for buckets."""

import os
import subprocess
import sys
from functools import partial
from pathlib import Path

from botocore.exceptions import ClientError

sys.path.append(str(Path(__file__).resolve().parents[2] / "support"))
import ports
import waiting

NAME = os.environ["STREAM"]
BUCKET = f"arn:aws:s3:::{NAME}"
ROLE = "arn:aws:iam::000000000000:role/firehose"
FOLDER = Path(os.environ["BUCKETS"]) / NAME

eventually = partial(waiting.wait_until, seconds=120, pause=0.1)
free_address = partial(ports.free_address, "127.0.0.1")


def thalweg(*arguments, text="", succeeds=True):
    """Runs a command as the operator, and returns all that it prints."""
    done = subprocess.run(
        [os.environ["THALWEG_BIN"], *arguments], input=text, capture_output=True, text=True, check=False
    )
    assert (done.returncode == 0) == succeeds, done
    return done.stdout + done.stderr


def objects(prefix=""):
    """The objects in the bucket, by name."""
    names = (str(path.relative_to(FOLDER)) for path in FOLDER.rglob("*") if path.is_file())
    return sorted(name for name in names if name.startswith(prefix))


def put(firehose, name, records):
    """Writes records, and repeats those that a busy node refuses."""
    waiting = [{"Data": record} for record in records]

    def is_written():
        answers = firehose.put_record_batch(DeliveryStreamName=name, Records=waiting)["RequestResponses"]
        waiting[:] = [record for record, answer in zip(waiting, answers, strict=True) if "ErrorCode" in answer]
        return not waiting

    eventually("the records are written", is_written)


def refused(code, text, call, **arguments):
    """Makes a call that must get this error."""
    try:
        call(**arguments)
    except ClientError as error:
        found = error.response["Error"]
        assert found["Code"] == code and text in found["Message"], found
    else:
        raise SystemExit(f"{arguments}: the call succeeded")
