-- Queries that DataFusion alone answers otherwise than PostgreSQL. test_dialect.py has the tables of {t}.
-- The keys of outer joins
{t} SELECT * FROM t LEFT JOIN b USING (i);
{t} SELECT * FROM t RIGHT JOIN b USING (i) ORDER BY i;
{t} SELECT * FROM t FULL JOIN b USING (i) WHERE i > 2 ORDER BY i DESC;
{t} SELECT i, t.i, b.i FROM t FULL JOIN b USING (i);
{t} SELECT i, count(*) FROM t FULL JOIN b USING (i) FULL JOIN (SELECT 9 AS i) c USING (i) GROUP BY i ORDER BY i;
{t} SELECT m FROM t FULL JOIN b USING (i) WHERE i IN (SELECT i FROM b) ORDER BY -i;
{t} SELECT i, m, k FROM (SELECT * FROM t LEFT JOIN b USING (i) LEFT JOIN (SELECT 'y' AS m, 1 AS k) a USING (m)) joined;
{t} SELECT i, m FROM t NATURAL LEFT JOIN b;
SELECT id, sales.status FROM sales RIGHT JOIN (VALUES (1), (999)) wanted (id) USING (id);
-- Subqueries
{t} SELECT i FROM t WHERE i = 1 OR i NOT IN (SELECT n FROM t);
{t} SELECT i FROM t WHERE i = 1 OR n NOT IN (SELECT i FROM b);
{t} SELECT i FROM t WHERE i = 1 OR n NOT IN (SELECT i FROM b WHERE i > 9);
{t} SELECT i FROM t WHERE n NOT IN (SELECT n FROM t u WHERE u.i < t.i);
{t} SELECT i FROM t WHERE NOT (i IN (SELECT n FROM t u WHERE u.i = t.i));
{t} SELECT i FROM t WHERE (i + 1 IN (SELECT n FROM t)) IS NULL;
{t} SELECT i FROM t WHERE 1 NOT IN (SELECT n FROM t);
{t} SELECT i FROM t WHERE EXISTS (SELECT count(*) FROM t u WHERE u.n = t.n);
{t} SELECT i FROM t WHERE EXISTS (SELECT count(*) FROM t u WHERE u.n = t.n HAVING count(*) < 2);
{t} SELECT i FROM t WHERE EXISTS (SELECT 1 FROM t u WHERE u.n = t.n LIMIT 1);
{t} SELECT i FROM t WHERE i - 2 IN (SELECT count(*) FROM t u WHERE u.n = t.n);
SELECT id FROM sales WHERE id = 1 OR coupon NOT IN (SELECT coupon FROM sales WHERE coupon = 'A10');
-- Nulls in rows and lists
{t} SELECT t.i FROM t JOIN t u ON (t.n, t.i) = (u.n, u.i);
{t} SELECT i, (n, i) IN ((5, 1), (NULL, 2)), (n, i) NOT IN ((5, 2), (6, 1)), (n, i) <> (5, 1), row(n, i) = row(n, i) FROM t;
{t} SELECT i, (n, i) > (5, 1), (i, n, i, 1) <= (2, 5, 1, 1), (n, i) BETWEEN (0, 0) AND (5, 1) FROM t;
{t} SELECT i FROM t WHERE NOT (n IN (1, 2, 3, 5) AND n IN (6, 7, 8, 9));
{t} SELECT i, n NOT IN (1, 2, 3, 5) OR n NOT IN (6, 7, 8, 9), n IN (1, 2, 3, 5) AND n NOT IN (6, 7, 8, NULL), n = 1 AND n = 2 FROM t;
SELECT id, coupon ~ '.*', coupon ~* '.*', coupon !~ '.*' FROM sales;
-- Numbers
SELECT id, price::int = 1, price::numeric(20, 0) = 1, price::numeric(9, 1) > 1.1, price::bigint IN (1, 2, 3, 4) FROM sales;
SELECT id FROM sales WHERE big IN (4611686018427387905, 0.5) OR big BETWEEN 0.5 AND 4611686018427387906;
SELECT coalesce(big, 0.5::numeric), coalesce(id, 0.5), CASE WHEN id > 3 THEN id ELSE 0.5 END FROM sales;
SELECT id FROM sales UNION SELECT 0.5 ORDER BY id;
SELECT id FROM sales WHERE total * 0 IN (0, 1, 2, 3, 4);
SELECT min(id), min(id::float8) AS f, max(id::text), max(id), sum(price), sum(price::int) FROM sales;
SELECT max(id) OVER (), max(id::text) OVER () FROM sales;
SELECT price, price::int, count(*) FROM sales GROUP BY 1, 2;
-- Syntax and functions
{t} SELECT i, -2 ^ 2, -(2 ^ 2), -i ^ 2 ^ 2, 1 - 2 ^ 2 FROM t;
{t} SELECT i, n IS DISTINCT FROM 5 AND i > 2, i > 1 AND NOT n IS NOT DISTINCT FROM 5 AND i < 3 OR i = 1 FROM t;
SELECT regexp_replace(customer, '(s)', '$1'), regexp_replace(customer, 's', '[\&]'), regexp_replace(customer, '(s)', '\\1\10\x') FROM sales;
SELECT (ARRAY[1, 2, 3])[-1], tags[quantity - 3], tags[-1:2], tags[1:-1] FROM sales;
SELECT '2026-01-01 10:00:00.6'::timestamp(0), '2026-01-01 10:00:00.0006'::timestamp(3), at::timestamptz(0) FROM sales;
