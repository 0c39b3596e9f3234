"""A Spring Boot application that declares only one of its topics."""

from brokers import Topic, grouped, numbered, offsets, texts
from jvm import existing, running


def shop(folder, cluster, partitions):
    settings = {
        "spring.kafka.bootstrap-servers": cluster.servers,
        "spring.kafka.consumer.auto-offset-reset": "earliest",
        "shop.partitions": partitions,
    }
    return running(folder, "spring", "shop.Shop", *(f"--{name}={value}" for name, value in settings.items()))


def test_undeclared_topics_dead_letters_and_sixty_attempts(cluster, tmp_path):
    good, bad = numbered(range(50)), ("key-1", "bad")
    with shop(tmp_path, cluster, 3) as application:
        for source in ("orders", "payments"):
            application.until(lambda source=source: existing(cluster, source)).write([*good[:25], bad, *good[25:]])
        for source, target in [("orders", "shipped"), ("payments", "booked")]:
            assert grouped(texts(application.records(cluster, target, len(good)))) == grouped(good)
            assert texts(application.records(cluster, f"{source}-dlt", 1)) == [bad]

    [dead_letter] = existing(cluster, "payments-dlt").messages()
    headers = dead_letter.headers()
    assert len(headers) > 128
    attempts = [int.from_bytes(value) for name, value in headers if name == "retry_topic-attempts"]
    assert attempts == list(range(2, 62))


def test_a_topic_bean_adds_partitions(cluster, tmp_path):
    payments = Topic(cluster, 3, "payments").create()
    before = payments.write(numbered(range(30)))
    with shop(tmp_path, cluster, 6) as application:
        application.until(lambda: existing(cluster, "payments").partitions == 6)
        after = payments.send([{"key": "new", "value": f"new-{nth}", "partition": nth} for nth in range(6)])
        booked = application.records(cluster, "booked", 36)
    assert sorted(texts(booked)) == sorted(texts(before + after))
    stored = existing(cluster, "payments").read()
    assert sorted(stored) == sorted(before + after)
    assert all(found == list(range(len(found))) for found in offsets(stored).values())
