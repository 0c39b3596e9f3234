"""The manual's pyarrow code reads files whose types changed with the records' schema."""

import re
from datetime import UTC, date, datetime
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

PAGE = Path(__file__).parents[2] / "docs/using/parquet.md"


@pytest.mark.parametrize("names", ["ab", "ba"])
def test_dates_widen_to_timestamps_and_map_values_to_strings(tmp_path, names):
    midnight = datetime(2026, 1, 1, tzinfo=UTC)
    before = {"at": [date(2026, 1, 1)], "tags": pa.array([{"a": 1}], pa.map_(pa.string(), pa.int32()))}
    after = {"at": [midnight], "tags": pa.array([{"a": "1"}], pa.map_(pa.string(), pa.string()))}
    for name, columns in zip(names, [before, after], strict=True):
        pq.write_table(pa.table(columns), tmp_path / f"{name}.parquet")
    code = re.search("```python\n(.*?)```", PAGE.read_text(), re.DOTALL)[1]
    variables = {}
    exec(code.replace("/tmp/dev/delivered/lake/orders", str(tmp_path)), variables)
    assert variables["table"].to_pylist() == [{"at": midnight, "tags": [("a", "1")]}] * 2
