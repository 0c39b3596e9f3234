"""Each seed draws a cluster, its history and the nodes that it loses. The operator does what the commands advise."""

import json
from random import Random

import pytest

from aftermath import assert_all_streams_work, assert_plans_name, await_delivery, consume, existing_streams, work
from disaster import RECOVER, disaster
from waiting import wait_until

pytestmark = pytest.mark.recovery
GROUP, QUEUE = ("--group", "readers"), ("--queue", "jobs")


class History:
    """While one node is down, only the streams that keep a majority change."""

    def __init__(self, day, random):
        self.day = day
        self.random = random
        self.size = len(day.nodes.ids)
        self.offsets = {}

    def available(self):
        return [name for name, replicas in self.day.streams.items() if replicas >= 3 or not self.day.nodes.stopped]

    def create(self):
        replicas = self.random.choice([3, 4, 5] if self.day.nodes.stopped else [1, 2, 3, 3, 4, 5])
        name = f"stream-{len(self.day.streams)}"
        self.day.create(name, replicas, self.random.randint(1, 3), is_topic=self.random.random() < 0.5)
        self.day.write(name)

    def write(self):
        self.day.write(self.random.choice(self.available()))

    def reshard(self):
        stream = self.random.choice(self.available())
        shards = self.day.open_shards(stream)
        if len(shards) > 2:
            nth = self.random.randrange(len(shards) - 1)
            self.day.nodes.insist("stream", "merge", stream, shards[nth]["shard"], shards[nth + 1]["shard"])
        else:
            self.day.split(stream, max(range(len(shards)), key=lambda nth: width(shards[nth])))
        self.day.write(stream)

    def trim(self):
        """A replica that is built afterwards starts from a snapshot. The ledger forgets what is deleted."""
        stream = self.random.choice(self.available())
        self.day.nodes.insist("stream", "trim", stream, "--before", "now", "--now", "--yes")
        wait_until("the records are deleted", lambda: not self.day.read(stream))
        self.day.trimmed += [written for written in self.day.written if written.stream == stream]
        self.day.written = [written for written in self.day.written if written.stream != stream]
        self.day.write(stream)

    def stop_or_start_one(self):
        if self.day.nodes.stopped:
            self.day.nodes.start_again(*self.day.nodes.stopped)
        elif self.size >= 3:
            self.day.nodes.stop(self.random.choice(self.day.nodes.ids))

    def begin_changes(self):
        """The disaster interrupts these."""
        if self.random.random() < 0.5:
            target = str(self.random.randint(2, 4))
            self.day.nodes.attempt(
                "stream", "scale", self.random.choice(self.available()), "--shards", target, "--no-wait"
            )
        if self.random.random() < 0.5:
            self.day.nodes.attempt("admin", "drain", str(self.random.choice(self.day.nodes.ids)), "--no-wait")

    def run(self):
        self.day.create("main", shards=2, is_topic=True)
        written = {record.data for record in self.day.write("main")}
        job = ("--stream", "main", "--to", "file:///files/", "--every", "1s")
        self.day.nodes.run("deliver", "create", "files", *job)
        for reader in (GROUP, QUEUE):
            work(self.day, "main", written, *reader)
        steps = [self.create, self.create, self.write, self.reshard, self.reshard, self.trim, self.stop_or_start_one]
        for step in self.random.choices([*steps, self.stop_or_start_one], k=self.random.randint(4, 10)):
            step()
        for topic in sorted(self.day.topics & set(self.available())):
            self.offsets[topic] = consume(self.day, topic, data_of(self.day, topic))
        self.begin_changes()


def width(shard):
    return int(shard["ending_hash_key"]) - int(shard["starting_hash_key"])


def data_of(day, stream):
    return {written.data for written in day.written if written.stream == stream}


def follow_advice(day, random):
    """Returns once `status` shows a controller and advises no recovery, or False if no survivor has a catalog."""

    def step():
        day.nodes.assert_none_has_exited()
        node = random.choice(day.survivors())
        status = day.at(node, "status")
        if RECOVER not in status.stdout + status.stderr:
            silent = {it["node"] for it in day.nodes.insist("admin", "nodes") if not it["connected"]}
            is_settled = silent == day.lost and "has no leader" not in status.stdout and status.stdout != ""
            return "recovered" if is_settled else None
        ended = day.at(node, "admin", "recover", "--yes")
        if ended.stdout:
            day.plans.append(json.loads(ended.stdout))
        return "no catalog" if "no responding node has a copy of the catalog" in ended.stderr else None

    return wait_until("the advice has helped", step, pause=1) == "recovered"


def test_a_drawn_disaster_costs_no_record_that_is_on_a_surviving_disk(recovery_seed):
    print(f'To repeat these steps: make test-recovery ARGS="-k drawn --seed={recovery_seed} --seeds=1"')
    random = Random(recovery_seed)
    size = random.choice([1, 2, 3, 3, 4, 4, 5, 5, 5, 6, 7])
    with disaster(size, founders=min(size, random.choice([1, 3, 3, 7]))) as day:
        history = History(day, random)
        history.run()
        lost = random.sample(day.nodes.ids, random.randrange(min(size - 1, 1), size))
        survivors = [node for node in day.nodes.ids if node not in lost]
        restarted = [node for node in survivors if random.random() < 0.5]
        # As if they had last run a release that saved no catalog.
        without_catalog = restarted if random.random() < 0.2 else []
        day.lose(lost, restarted, without_catalog)
        before = list(day.written)
        surviving = set().union(*map(day.on_disk, survivors)) & {written.data for written in before}
        if not follow_advice(day, random):
            assert without_catalog
            return

        readable = assert_all_streams_work(day)
        assert surviving <= readable | day.set_aside(), sorted(surviving - readable)
        assert_plans_name(day, (written for written in before if written.data not in readable))
        for topic in sorted(day.topics & set(existing_streams(day))):
            earlier = {place: data for data, place in history.offsets.get(topic, {}).items()}
            for data, place in consume(day, topic, data_of(day, topic) & readable).items():
                assert earlier.get(place, data) == data, f"{topic} uses the offset {place} twice"
        if "main" in existing_streams(day):
            fresh = {written.data for written in day.write("main")}
            for reader in (GROUP, QUEUE):
                work(day, "main", fresh, *reader)
            await_delivery(day, data_of(day, "main") - {written.data for written in before})
