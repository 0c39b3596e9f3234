"""Long-running programs, most of them in Java, and the topics that they create."""

import subprocess
from contextlib import contextmanager
from functools import cache
from pathlib import Path

from brokers import Topic
from cluster import PATIENCE_SECONDS, eventually
from programs import BUILT, java

HERE = Path(__file__).parent


@cache
def command(project, main):
    """Builds a project of this folder on its first use, and returns the command that starts a class."""
    subprocess.run([HERE.parent / "build-java", HERE / project, BUILT / f"{project}-application"], check=True)
    return java(main, project=f"{project}-application")


def write_properties(path, settings):
    path.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    return path


class Program:
    def __init__(self, log, process):
        self.log, self.process = log, process

    def until(self, condition):
        """Waits for a condition. A failure shows the program's log, which usually names the cause."""

        def holds():
            assert self.process.poll() is None, "the program has exited"
            return condition()

        try:
            return eventually(holds)
        except AssertionError as failure:
            raise AssertionError(f"{failure}\n{self.log.read_text()[-6_000:]}") from None

    def records(self, cluster, name, count):
        """All records of a topic, once it has at least `count`."""
        self.until(lambda: (topic := existing(cluster, name)) and sum(topic.ends().values()) >= count)
        return existing(cluster, name).read()


def running(folder, project, main, *arguments):
    return started(folder / f"{main}.log", [*command(project, main), *arguments])


@contextmanager
def started(log, words):
    """Starts a program, and stops it with SIGTERM."""
    with log.open("ab") as output:
        process = subprocess.Popen(words, cwd=log.parent, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    try:
        yield Program(log, process)
        process.terminate()
        process.wait(PATIENCE_SECONDS)
    finally:
        process.kill()
        process.wait()


def existing(cluster, name):
    """The topic, or None. It lists all topics, because a request for this one could create it."""
    admin = Topic(cluster).admin()
    found = admin.list_topics(timeout=PATIENCE_SECONDS).topics.get(name)
    return Topic(cluster, len(found.partitions), name) if found and found.partitions else None
