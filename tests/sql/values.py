"""Generates JSON that is hard to keep in columns, and compares it with what a reader returns."""

import json
import math
import re
import struct
from collections.abc import Callable
from decimal import Decimal
from random import Random
from typing import Any

Generator = Callable[[Random], str]

EDGES = [2**31, 2**53, 2**63, 2**64, 10**38]
NAMES = ["a", "userName", "a b", "a.b", "x:y", "<,>", "`", 'q"', "Größe", "名", "", "_time", "_rest", "7", "a\nb"]
TEXTS = ["", " ", "007", "null", "1e5", "20261228", "ä\\\"'/", "😀", "a\tb\n", "\0", "{}"]


def any_double(random: Random) -> str:
    (double,) = struct.unpack("d", random.randbytes(8))
    return repr(double) if math.isfinite(double) else "5e-324"


NUMBERS: list[Generator] = [
    lambda random: str(random.randint(-1_000, 1_000)),
    lambda random: str(random.randint(-(2**63), 2**63 - 1)),
    lambda random: str(random.getrandbits(random.choice([64, 100]))),
    lambda random: str(random.choice([-1, 1]) * random.choice(EDGES) + random.randint(-1, 1)),
    lambda random: repr(random.uniform(-100, 100)),
    any_double,
    lambda random: f"{random.randint(-999, 999)}.{random.randint(0, 99):02}",
    lambda random: f"{random.randint(10**16, 10**18)}.{random.randint(0, 99):02}1",
    lambda random: random.choice(["1.0", "1e3", "1E+2", "-0", "-0.0", "0e0", "2.50e-1", "100e-2"]),
    lambda random: random.choice(["1e400", "-1e-400", "0." + "123456789" * 5]),
]
OTHERS: list[Generator] = [
    lambda random: json.dumps(random.choice(TEXTS), ensure_ascii=random.random() < 0.5),
    lambda random: random.choice(["true", "false"]),
    lambda _: "null",
]


def braced(members: dict[str, str]) -> str:
    """The object with these values, which are JSON already."""
    return "{" + ", ".join(f"{json.dumps(name)}: {value}" for name, value in members.items()) + "}"


class Shape:
    """What the values of a member look like for a while."""

    def __init__(self, random: Random, depth: int = 0) -> None:
        self.random, self.depth = random, depth
        self.choose()

    def choose(self) -> None:
        nested = ["array", "object"] if self.depth < 3 else []
        self.kind = self.random.choice(["scalar", "scalar", *nested]) if self.depth else "object"
        self.scalars = self.random.choices(NUMBERS + OTHERS * 2, k=self.random.choice([1, 1, 2]))
        count = {"scalar": 0, "array": 1, "object": self.random.randint(0, 3) if self.depth else len(NAMES)}[self.kind]
        self.inner = {name: Shape(self.random, self.depth + 1) for name in self.random.sample(NAMES, count)}

    def drift(self) -> None:
        """Changes some of the shapes within it."""
        for shape in self.inner.values():
            (shape.choose if self.random.random() < 0.2 else shape.drift)()

    def members(self) -> dict[str, str]:
        return {name: shape.value() for name, shape in self.inner.items() if self.random.random() < 0.8}

    def value(self) -> str:
        if self.random.random() < 0.1:
            return "null"
        if self.kind == "array":
            (element,) = self.inner.values()
            return "[" + ", ".join(element.value() for _ in range(self.random.randint(0, 3))) + "]"
        return braced(self.members()) if self.kind == "object" else self.random.choice(self.scalars)(self.random)


def batches(seed: int, count: int = 5) -> list[list[str]]:
    """Records whose members drift from batch to batch. `id` counts them, and `e` and `E` are always numbers."""
    random = Random(seed)
    shape = Shape(random)
    numbers = {name: random.sample(NUMBERS, 2) for name in ("e", "E")}
    made: list[list[str]] = []
    for _ in range(count):
        now = {name: random.choice(kinds) for name, kinds in numbers.items()}
        first = sum(map(len, made))
        ids = range(first, first + random.choice([1, 5, 30]))
        own = ({"id": str(id_)} | {name: number(random) for name, number in now.items()} for id_ in ids)
        made.append([braced(members | shape.members()) for members in own])
        shape.drift()
    return made


def exact(text: str) -> Any:
    """JSON with all digits of its numbers."""
    return json.loads(text, parse_float=Decimal, parse_int=Decimal)


def assert_same(sent: Any, got: Any, path: str, lower: bool = False) -> None:
    """Compares by the rules of docs/using/parquet.md. With `lower`, the names of columns are in lower case."""
    if isinstance(got, str) and sent is not None and not isinstance(sent, str):
        assert exact(got) == sent, (path, sent, got)
    elif isinstance(sent, dict) and isinstance(got, dict):
        columns = {name: value for name, value in got.items() if value is not None}
        rest = exact(columns.pop("_rest", "{}"))
        for name, value in sent.items():
            if name in rest:
                assert rest.pop(name) == value, (path, name)
            else:
                column = name.lower() if lower else name
                is_numbered = re.fullmatch("E||_rest|_time", name) and f"{column}__2" in got
                assert_same(
                    value, columns.pop(f"{column}__2" if is_numbered else column, None), f"{path}.{name}", lower
                )
        assert not columns and not rest, (path, columns, rest)
    elif isinstance(sent, list) and isinstance(got, list):
        for place, (one, other) in enumerate(zip(sent, got, strict=True)):
            assert_same(one, other, f"{path}[{place}]", lower)
    else:
        value = Decimal(repr(got)) if type(got) in (int, float) else got
        assert (type(value), value) == (type(sent), sent), (path, sent, got)
