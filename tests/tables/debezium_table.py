"""A table with all common PostgreSQL types, and ordinary and extreme values for each."""

from psycopg.sql import quote

# Each column's type, followed by its values.
COLUMNS = {
    "flag": ["boolean", "true", "false"],
    "small": ["smallint", "-32768", "32767"],
    "medium": ["integer", "-2147483648", "0"],
    "large": ["bigint", "9223372036854775807", "-9223372036854775808"],
    "single": ["real", "0.1", "3.4028235e38", "NaN", "-Infinity", "1e-45", "2.2856919e9"],
    "wide": ["double precision", "94.95886283158103", "5e-324", "Infinity", "NaN", "2e23"],
    # In base64, the last value is "1234".
    "price": ["numeric(12,2)", "19.90", "-9999999999.99", "0", "-26588.24"],
    "huge": ["numeric(60,20)", f"{'9' * 40}.{'9' * 20}", "-1e-20"],
    "exact": ["numeric", "3.14159265358979323846264338327950288419716939", "-1000", "0"],
    "cash": ["money", "12.34", "-0.01"],
    "note": ["text", "", "ä \"quoted\" 'too' \\ \t\n😀", "\\x41", "null"],
    "code": ["varchar(8)", "01067"],
    "padded": ["char(4)", "a"],
    "bytes": ["bytea", "\\x00ff", "", "text"],
    "day": ["date", "2026-01-02", "1969-12-31", "9999-12-31", "0001-01-01"],
    "clock": ["time", "23:59:59.999999", "00:00:00", "24:00:00"],
    "clock_ms": ["time(3)", "10:00:00.001"],
    "clock_utc": ["timetz", "10:00:00.5+00"],
    "local": ["timestamp", "2026-01-02 03:04:05.678901", "1970-01-02", "9999-12-31 23:59:59.999999"],
    "local_ms": ["timestamp(3)", "1969-12-31 23:59:59.999", "9999-12-31"],
    "instant": ["timestamptz", "2026-01-02 03:04:05.678901+05:30", "1950-01-01Z", "9999-12-31 23:59:59Z"],
    "distant_day": ["date", "infinity", "-infinity", "0044-03-15 BC", "12000-01-01"],
    "distant": ["timestamp", "infinity", "-infinity"],
    "distant_ms": ["timestamp(3)", "infinity", "-infinity"],
    "distant_instant": ["timestamptz", "infinity", "-infinity"],
    "span": ["interval", "3 days 04:05:06.5", "-00:00:00.25", "90 days", "0"],
    "token": ["uuid", "123e4567-e89b-12d3-a456-426614174000"],
    "document": ["jsonb", '{"a": [1.10, 18446744073709551616]}', '"text"', "null", "7"],
    "spaced": ["json", ' {"b":  1, "b": 2} '],
    "markup": ["xml", "<a>b</a>"],
    "mood": ["public.mood", "good", "bad"],
    "pairs": ["public.hstore", 'a=>1, "b\\""=>NULL', ""],
    "one_bit": ["bit", "1", "0"],
    "bits": ["bit(10)", "0000000101", "1000000000", "0000000000"],
    "address": ["inet", "192.0.2.1", "2001:db8::1/64"],
    "network": ["cidr", "192.0.2.0/24"],
    "hardware": ["macaddr", "08:00:2b:01:02:03"],
    "range": ["int4range", "[1,5)", "empty"],
    "period": ["tstzrange", "[2026-01-02Z,)"],
    "words": ["tsvector", "a:1 b:2"],
    "spot": ["point", "(1.5,-2)"],
    "area": ["box", "(3,4),(1,2)"],
    "route": ["path", "[(0,0),(1,2)]", "((0,0),(1,2),(3,0))"],
    "outline": ["polygon", "((0,0),(1,2),(3,0))"],
    "ring": ["circle", "<(1,2),3>"],
    "numbers": ["integer[]", "{1,NULL,3}", "{}"],
    "tags": ["text[]", '{"a,b","NULL",NULL,"\\""}'],
    "prices": ["numeric(6,2)[]", "{1.50,-0.01}"],
    "days": ["date[]", "{2026-01-02}"],
    "tokens": ["uuid[]", "{123e4567-e89b-12d3-a456-426614174000}"],
    "documents": ["jsonb[]", '{"{\\"a\\": 1}","[1]"}'],
}

# Values that PostgreSQL stores out of line (TOAST), and omits from an update that does not change them.
LARGE = {
    "note": "string_agg(md5(n::text), '')",
    "bytes": "decode(string_agg(md5(n::text), ''), 'hex')",
    "document": "jsonb_agg(md5(n::text))",
    "pairs": "public.hstore(array_agg(md5(n::text)))",
    "numbers": "array_agg(hashint4(n))",
    "tags": "array_agg(md5(n::text))",
    "days": "array_agg(date '2000-01-01' + hashint4(n) % 9999)",
    "tokens": "array_agg(md5(n::text)::uuid)",
}

CREATE = f"""
    CREATE EXTENSION hstore SCHEMA public;
    CREATE TYPE public.mood AS ENUM ('good', 'bad');
    CREATE TABLE public.orders (
        id int PRIMARY KEY, version int NOT NULL, {", ".join(f"{name} {kind}" for name, (kind, *_) in COLUMNS.items())}
    )
"""


def values(number):
    """Consecutive numbers cycle through each column's values and NULL."""
    return ", ".join(quote([None, *given][number % (len(given) + 1)]) for _, *given in COLUMNS.values())


def insert(ids):
    return "INSERT INTO public.orders VALUES " + ", ".join(f"({number}, 1, {values(number)})" for number in ids)


def replace(number):
    return f"UPDATE public.orders SET ({', '.join(COLUMNS)}) = ({values(number + 1)}) WHERE id = {number}"


def enlarge(number):
    large = f"SELECT {', '.join(LARGE.values())} FROM generate_series(1, 800) n"
    return f"UPDATE public.orders SET ({', '.join(LARGE)}) = ({large}) WHERE id = {number}"
