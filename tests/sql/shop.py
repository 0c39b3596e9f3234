"""Made-up orders, customers and sales."""

import random
from datetime import UTC, datetime, timedelta, timezone
from typing import Any

CUSTOMERS = 40
LANDS = ["de", "fr", "jp", "br"]
SALE_COLUMNS = (
    "id bigint, customer string, status string, total double, quantity bigint, tags array<string>, coupon string,"
    " day date, ms bigint, price decimal(10,2), at timestamp, iso string, big bigint"
)


def customer(number: int) -> tuple[str, dict[str, Any]]:
    name = f"customer-{number}"
    return name, {"name": name, "land": LANDS[number % 4], "since": 2000 + number % 25}


def order(number: int) -> tuple[str, dict[str, Any]]:
    """The same order for the same number, with its key. Totals are quarters, so that their sums are exact."""
    dice = random.Random(number)
    name = f"customer-{int(dice.triangular(0, CUSTOMERS + 2, 0))}"
    members = {
        "id": number,
        "customer": name,
        "status": dice.choices(["paid", "shipped", "failed", "Größe ≠ 'M'"], [6, 3, 2, 1])[0],
        "total": dice.randrange(-40, 2_000) / 4,
        "quantity": dice.randrange(1, 9),
        "isGift": dice.random() < 0.2,
        "address": {"land": dice.choice(LANDS), "zip": f"{dice.randrange(30):05}"},
        "tags": dice.sample(["new", "sale", "bulk", "fragile"], dice.randrange(4)),
    }
    if dice.random() < 0.4:
        members["coupon"] = dice.choice(["A10", "B_20", None])
    return name, members


def sale(number: int) -> tuple[str, dict[str, Any]]:
    """An order with times in several zones, around a new year and a change of the clocks, and with a large number."""
    name, members = order(number)
    at = datetime(2025, 12, 27, tzinfo=UTC) + timedelta(hours=11 * number, seconds=67.25 * number)
    written = at.astimezone(timezone(timedelta(hours=[0, 9, -8][number % 3]))).isoformat().replace("+00:00", "Z")
    del members["address"], members["isGift"]
    more = {"day": at.date().isoformat(), "ms": int(at.timestamp() * 1000), "price": number * 37 % 1000 / 100}
    return name, members | more | {"at": written, "iso": written, "big": 2**62 + number}
