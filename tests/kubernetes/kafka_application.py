"""An application with librdkafka: kafka_application.py TOPIC SETTINGS_AS_JSON.

It writes numbers to three partitions and reads them in a consumer group, until its standard input ends. It prints a
line when the first record has come back. It fails unless it reads every number, at one offset and in order.
"""

import json
import select
import sys
import time

from confluent_kafka import Consumer, Producer

PARTITIONS = 3
PATIENCE_SECONDS = 120


def main() -> None:
    """Writes, reads and compares."""
    topic, settings = sys.argv[1], json.loads(sys.argv[2])
    # Lost connections are expected, and not worth a line each.
    settings["log_level"] = 2
    if token := settings.pop("token", None):
        settings["oauth_cb"] = lambda _: (token, time.time() + 3600)
    producer = Producer({**settings, "enable.idempotence": True})
    consumer = Consumer({**settings, "group.id": topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    read: dict[tuple[int | None, int | None], int] = {}
    sent, is_writing, progress = 0, True, time.monotonic()
    while is_writing or len(read) < sent:
        assert time.monotonic() - progress < PATIENCE_SECONDS, f"read {len(read)} of {sent} records"
        is_writing = not select.select([sys.stdin], [], [], 0)[0]
        if is_writing:
            producer.produce(topic, str(sent).encode(), partition=sent % PARTITIONS)
            sent += 1
        producer.poll(0)
        for record in consumer.consume(1000, timeout=0.1):
            assert not record.error(), record.error()
            if not read:
                print("reading", flush=True)
            read[record.partition(), record.offset()] = int(record.value() or b"")
            progress = time.monotonic()
    assert producer.flush(PATIENCE_SECONDS) == 0
    consumer.close()
    assert read == {(number % PARTITIONS, number // PARTITIONS): number for number in range(sent)}


if __name__ == "__main__":
    main()
