"""Events in the format of AWS DMS maintain a mirror, or become a change log."""

from datetime import date
from decimal import Decimal

from destinations import create, delivered

COLUMNS = "total decimal(22,2), day date"
OPTIONS = ["--change-events", "dms", "--where", "_source_table = 'orders'"]
TOTAL = Decimal("12345678901234567890.10")
DAY = date(9999, 12, 31)


def event(operation, key, total=TOTAL, source_table="orders"):
    metadata = {"timestamp": "2026-01-02T03:04:05.678901Z", "record-type": "data", "operation": operation}
    metadata |= {"schema-name": "shop", "table-name": source_table}
    return {"data": {"id": key, "total": str(total), "day": str(DAY)}, "metadata": metadata}


def test_a_mirror_follows_updates_deletes_and_changed_keys(shop):
    control = {"control": {}, "metadata": {"record-type": "control", "operation": "create-table"}}
    loads = [event("load", key) for key in (1, 2, 3)]
    changes = [event("update", 1, total=5), event("delete", 2), event("update", 4) | {"before": {"id": 3}}]
    shop.put([control, *loads, *changes, event("delete", 1, source_table="customers")], key="k")
    create(shop, f"id int PRIMARY KEY, {COLUMNS}", "--key", "id", *OPTIONS)
    assert (delivered(shop, "id", "total", "day"), shop.refused()) == ([(1, 5, DAY), (4, TOTAL, DAY)], {})


def test_a_change_log_has_each_operation(table):
    table.put([event("load", 1), event("insert", 2), event("update", 3), event("delete", 4)], key="k")
    create(table, f"id int, {COLUMNS}, _op string", *OPTIONS)
    expected = [(operation, TOTAL, DAY) for operation in ("snapshot", "insert", "update", "delete")]
    assert delivered(table, "_op", "total", "day") == expected
