"""The program of the page for users of Celery, as a user runs it."""

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

from conftest import DevCluster

PAGE = Path(__file__).parents[3] / "docs/coming-from/job-queues.md"


def test_the_worker_gets_the_job_that_was_written_before_its_start(cluster: DevCluster) -> None:
    example = re.search(r"```python\n(.*?)```", PAGE.read_text(), re.DOTALL)
    assert example is not None
    # Other tests have streams and queues of the page's names.
    program = example[1].replace('"sign-ups"', '"page-sign-ups"').replace('"mail"', '"page-mail"')
    environment = {**os.environ, "THALWEG_ENDPOINT": cluster.endpoint}
    with subprocess.Popen(
        [sys.executable, "-c", program], env=environment, stdout=subprocess.PIPE, text=True
    ) as running:
        try:
            assert running.stdout is not None
            assert running.stdout.readline() == "welcome ada@example.com\n"
            running.send_signal(signal.SIGTERM)
            assert running.wait(60) == 0
        finally:
            running.kill()
