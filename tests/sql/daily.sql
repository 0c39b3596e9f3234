-- What an analyst asks, one query a line. Thalweg and PostgreSQL answer alike, or both refuse.
-- Sums and rounding
SELECT status, round(sum(price), 2) FROM sales GROUP BY 1 ORDER BY 2;
SELECT status, round(sum(total)::numeric, 2) FROM sales GROUP BY 1 ORDER BY 2 DESC;
SELECT status, round(avg(quantity), 2) FROM sales GROUP BY status ORDER BY round(avg(quantity), 2);
SELECT status, round(100.0 * count(*) / sum(count(*)) OVER (), 1) FROM sales GROUP BY 1 ORDER BY 2, 1;
SELECT status, sum(quantity), sum(quantity), count(*), count(*) FROM sales GROUP BY 1;
SELECT sum(CASE WHEN id < 3 THEN big ELSE -big END) FROM sales WHERE id < 6;
SELECT sum(DISTINCT quantity), sum(quantity) FILTER (WHERE total > 9), sum(quantity + 1), sum(quantity + 2) FROM sales;
SELECT sum(quantity), avg(total), max(at) FROM sales WHERE id < 0;
SELECT avg(price), avg(quantity) FROM sales;
SELECT big + big FROM sales; -- refused
SELECT big * 4 FROM sales; -- refused
SELECT -big - big - big FROM sales; -- refused
SELECT 9223372036854775807 + 1; -- refused
SELECT 2147483647::int + 1::int; -- refused
SELECT quantity / 0 FROM sales; -- refused
SELECT total / (quantity - 1) FROM sales; -- refused
SELECT total / nullif(quantity - 1, 0), CASE WHEN quantity > 1 THEN total / (quantity - 1) END FROM sales;
SELECT 7 / 2, -7 / 2, -7 % 3, 7 / 2.0;
SELECT 2 ^ 10, quantity ^ 2 FROM sales;
SELECT power(2, 10), power(2, -1), power(10, 20), sqrt(16), exp(1), ln(10), log(100), log(2, 8);
SELECT sqrt(total) FROM sales; -- refused
SELECT id, total::int FROM sales;
SELECT id, price::bigint FROM sales;
SELECT 2.5::int, 3.5::int, 1.9::int, '12'::int, true::int;
SELECT round(2.5), round(-2.5), round(1234.567, -2), trunc(1.99), ceil(1.2), floor(-1.2), abs(-3);
SELECT ceiling(total), sign(total), mod(id, 7), width_bucket(total, 0, 500, 5) FROM sales;
SELECT count(*) FROM sales WHERE price = 0.37 OR price * 1.1 > 10.5;
SELECT price * quantity, price + 1, price / 4 FROM sales;
SELECT count(*) FROM sales WHERE big = 4611686018427387905;
SELECT count(*) FROM sales WHERE quantity > 2.5 AND id < '100';
SELECT 123456789012345678901234567890123::numeric(38, 0), '-0.000000000000000000000000000000012'::numeric(38, 33);
SELECT greatest(1, NULL, 3), least(total, 100) FROM sales;
SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY total), percentile_cont(0.75) WITHIN GROUP (ORDER BY id) FROM sales;
SELECT stddev(total), variance(total), corr(total, quantity), regr_slope(total, id), every(id >= 0) FROM sales;
SELECT to_char(total * 1000, 'FM999,999,990.00'), to_char(total, '999.9'), to_char(id, '0000'), to_char(price, 'FM90.99') FROM sales;
SELECT to_char(total, '99'), to_char(price, '9.99'), to_char(id, '9G999'), to_char(price, 'FM990D0%'), to_char(total, 'S999') FROM sales;
SELECT status, sum(big::numeric(38)), avg(total::numeric) FROM sales GROUP BY 1;
SELECT 99999999999999.99::numeric(18, 2) = 99999999999999.99, 99999999999999.98::numeric(18, 2) IN (99999999999999.99, 1.5);
SELECT 18446744073709551616, 18446744073709551617 = 18446744073709551616, round(1.005::numeric, 2), 1e15::numeric;
SELECT count(*) FROM sales WHERE total / 2500 = 0.10000000000000001 OR total * 1e30 > price;
-- Times
SELECT at, day FROM sales;
SELECT to_char(at, 'YYYY-MM-DD'), count(*) FROM sales GROUP BY 1 ORDER BY 1;
SELECT to_char(at, 'YYYY-MM-DD"T"HH24:MI:SS.MS'), to_char(at, 'HH12:MI am US'), to_char(day, 'dd.mm.yy') FROM sales;
SELECT to_char(at, 'Day, Month DD'), to_char(at, 'FMDay, FMMonth FMDDth'), to_char(at, 'DY mon Dy MON') FROM sales;
SELECT to_char(at, 'IYYY-"W"IW ID'), to_char(at, 'YYYY "Q"Q WW W D DDD CC J SSSS'), to_char(at, 'TZ OF TZH:TZM') FROM sales;
SELECT to_char(interval '26 hours 3 minutes', 'HH24:MI:SS'), to_char(time '13:05', 'HH:MI PM'), to_char(NULL::date, 'YYYY');
SELECT to_date('28.12.2026', 'DD.MM.YYYY'), to_date('2026-03', 'YYYY-MM'), to_date('5 Mar 2026', 'DD Mon YYYY');
SELECT to_timestamp('2026-12-28 13:05', 'YYYY-MM-DD HH24:MI'), to_timestamp('20261228130501', 'YYYYMMDDHH24MISS');
SELECT to_date('2026-02-30', 'YYYY-MM-DD'); -- refused
SELECT to_timestamp(ms / 1000), to_timestamp(ms / 1000)::date FROM sales;
SELECT date_trunc('day', at), date_trunc('week', at), date_trunc('month', at), date_trunc('quarter', at) FROM sales;
SELECT date_trunc('hour', t), date_trunc('day', t), date_trunc('week', t), date_trunc('month', t), date_trunc('quarter', t), date_trunc('year', t) FROM (SELECT at::timestamptz(6) AS t FROM sales) s;
SELECT date_trunc('month', day)::date, count(*) FROM sales GROUP BY 1;
SELECT date_trunc('day', at, 'Asia/Tokyo') FROM sales;
SELECT date_bin('6 hours', at, TIMESTAMPTZ '2025-01-01 00:00:00Z') FROM sales;
SELECT id, at::date, at::time, at::timestamp FROM sales;
SELECT date(at), count(*) FROM sales GROUP BY date(at);
SELECT id, day::timestamptz, day::timestamp, at::timestamp::timestamptz FROM sales;
SELECT extract(year FROM at), extract(month FROM at), extract(day FROM at), extract(hour FROM at) FROM sales;
SELECT extract(dow FROM at), extract(isodow FROM at), extract(doy FROM at), extract(week FROM at), extract(quarter FROM at) FROM sales;
SELECT extract(epoch FROM at), extract(epoch FROM day) FROM sales;
SELECT id, at AT TIME ZONE 'America/New_York' FROM sales;
SELECT id, (at AT TIME ZONE 'Asia/Tokyo')::date, timezone('Asia/Tokyo', at) FROM sales;
SELECT id, at AT TIME ZONE 'UTC' AT TIME ZONE 'Asia/Tokyo', extract(hour FROM day::timestamp AT TIME ZONE 'Asia/Tokyo') FROM sales;
SELECT id FROM sales WHERE at >= '2026-01-02' AND at < '2026-01-06 14:30';
SELECT id FROM sales WHERE at BETWEEN DATE '2026-01-02' AND TIMESTAMP '2026-01-06 02:30:00';
SELECT id FROM sales WHERE at::date = '2026-01-02' OR at < day + interval '1 hour';
SELECT id FROM sales WHERE at >= day;
SELECT TIMESTAMPTZ '2026-07-01 12:00', '2026-07-01 12:00+02'::timestamptz, TIMESTAMP '2026-07-01 12:00';
SELECT at + interval '1 day', at - interval '1 month', at + interval '90 minutes' FROM sales;
SELECT day + 7, day - 1, day - DATE '2026-01-01' FROM sales;
SELECT day + interval '36 hours' FROM sales;
SELECT (date_trunc('month', day) + interval '1 month' - interval '1 day')::date FROM sales;
SELECT at + quantity * interval '1 hour', interval '1 day' * 1.5, interval '1 hour' / 4 FROM sales;
SELECT at - lag(at) OVER (ORDER BY id), CASE WHEN id > 5 THEN interval '1 day' END FROM sales;
SELECT extract(epoch FROM max(at) - min(at)), extract(day FROM max(at) - min(at)), extract(hour FROM max(at) - min(at)) FROM sales;
SELECT count(*) FROM sales WHERE at - TIMESTAMPTZ '2026-01-01 00:00Z' > interval '3 days';
SELECT interval '25 hours' > interval '1 day', interval '1 month' = interval '30 days';
SELECT make_date(2026, 2, 3), current_date = now()::date, current_timestamp = now(), localtimestamp = now()::timestamp;
SELECT d::date FROM generate_series(DATE '2026-01-01', DATE '2026-01-05', interval '1 day') AS d;
SELECT d, count(id) FROM generate_series(TIMESTAMPTZ '2026-03-27', TIMESTAMPTZ '2026-03-31', interval '1 day') AS days (d) LEFT JOIN sales ON date_trunc('day', at) = d GROUP BY 1;
SELECT id, iso::timestamptz, iso::date FROM sales;
SELECT id, iso::timestamp FROM sales;
SELECT id FROM sales WHERE iso > '2026-01-02 09:00:00' AND iso <= '2026-01-09T03:00:00+05:00';
SELECT id FROM sales WHERE iso BETWEEN '2026-01-02' AND '2026-01-09' OR iso IN ('2025-12-27T11:01:07.25Z');
SELECT id FROM sales WHERE iso = at AND iso < now() + interval '9 years' AND iso >= DATE '2026-01-06';
SELECT count(*) FROM sales a JOIN sales b ON a.iso < b.iso AND a.id > b.id;
SELECT id, lag(id) OVER (ORDER BY iso) FROM sales ORDER BY iso DESC LIMIT 20;
SELECT id / 3, max(iso)::timestamptz, array_agg(id ORDER BY iso), min(status) FROM sales GROUP BY 1;
SELECT DISTINCT ON (id / 3) id FROM sales ORDER BY id / 3, iso DESC;
SELECT date_trunc('day', iso)::date, extract(hour FROM iso), to_char(iso, 'DD HH24'), iso + interval '1 day' FROM sales;
SELECT count(*) FROM sales WHERE extract(year FROM at + interval '2 hours') = 2026;
SELECT at - day, at - TIMESTAMP '2026-01-01 00:00:00', greatest(at, day), coalesce(NULL, at, now()) FROM sales;
-- Texts
SELECT coupon LIKE 'B/_%' ESCAPE '/', status COLLATE "C" < 'p' FROM sales;
SELECT upper(customer), initcap(customer), length(status), octet_length(status), left(status, 3), right(status, -2), reverse(status) FROM sales;
SELECT customer || '/' || id, customer || coupon, concat(customer, coupon, id), concat_ws('-', coupon, status) FROM sales;
SELECT substring(customer FROM 3 FOR 4), substr(customer, 0, 3), position('-' IN customer), split_part(customer, '-', -1) FROM sales;
SELECT substring(customer FROM '[0-9]+') FROM sales;
SELECT trim(BOTH 'c' FROM customer), lpad(id::text, 5, '0'), replace(status, 'a', 'A'), translate(status, 'ai', 'x'), md5(status) FROM sales;
SELECT customer::varchar(4) FROM sales;
SELECT format('%s has %s, %I %L %%', customer, quantity, status, coupon) FROM sales;
SELECT status LIKE 'p_id', status ILIKE '%AI%', coupon LIKE 'B\_%', customer ~ '-[12]$', status !~* '^P' FROM sales;
SELECT status SIMILAR TO '(paid|fail)%', status SIMILAR TO 'ai', status NOT SIMILAR TO 'p.id' FROM sales;
SELECT regexp_replace(customer, '(\w+)-(\d+)', '\2 \1'), regexp_replace(status, '[aeiou]', '', 'g'), (regexp_match(customer, '(\d+)'))[1] FROM sales;
SELECT string_agg(DISTINCT status, ', ' ORDER BY status), array_agg(DISTINCT quantity ORDER BY quantity) FROM sales;
SELECT 'abc'::int; -- refused
-- Lists and JSON
SELECT tags, tags[1], cardinality(tags), array_to_string(tags, '+') FROM sales;
SELECT 'sale' = ANY(tags), 'new' <> ALL(tags), tags @> ARRAY['new'], tags && ARRAY['new', 'bulk'] FROM sales;
SELECT id FROM sales WHERE status = ANY('{paid,failed}') AND quantity = ANY(ARRAY[1, 2]);
SELECT '{1,2}'::int[], '{"a,b",NULL,c d}'::text[], ARRAY['', 'NULL', 'a"b', 'c\d', '{'];
SELECT unnest(tags) AS tag, id FROM sales;
SELECT _data::json ->> 'status', (_data::jsonb ->> 'total')::numeric, _data::json -> 'tags' ->> 0 FROM sales;
SELECT (_data::json ->> 'quantity')::int, ('{"n": "12"}'::json ->> 'n')::int, ('{"n": 3}'::json ->> 'n')::text FROM sales;
SELECT (_data::json ->> 'status')::int FROM sales; -- refused
SELECT count(*) FROM sales WHERE _data::json ->> 'status' = 'paid' AND _data::json ->> 'coupon' IS NULL;
-- Subqueries, joins and windows
SELECT (SELECT max(sales.total) FROM sales);
SELECT (SELECT id FROM sales); -- refused
SELECT name, (SELECT count(*) FROM sales s WHERE s.customer = c.name) FROM customers c;
SELECT count(*) FROM sales WHERE status NOT IN (SELECT coupon FROM sales);
SELECT count(*) FROM sales WHERE total >= ALL (SELECT total FROM sales);
SELECT few.*, few.id FROM (SELECT id, customer FROM sales) few JOIN customers c ON name = customer WHERE land = 'de';
SELECT id, * FROM (SELECT id, status AS abort FROM sales) few ORDER BY 1;
SELECT a.id, b.id FROM sales a FULL JOIN sales b ON a.id = b.id + 100;
SELECT id, id::text, NULL, NULL, 1, 1 FROM sales;
SELECT coupon, id FROM sales ORDER BY coupon DESC, id LIMIT 7;
SELECT id FROM sales ORDER BY id OFFSET 2 ROWS FETCH FIRST 3 ROWS ONLY;
SELECT count(DISTINCT (status, quantity)) FROM sales WHERE (quantity, status) IN ((1, 'paid'), (2, 'failed'));
SELECT status, coupon, grouping(status, coupon), sum(quantity) FROM sales GROUP BY CUBE (status, coupon);
SELECT ntile(7) OVER w, percent_rank() OVER w, first_value(id) OVER w, lead(id, 2, 0) OVER w FROM sales WINDOW w AS (ORDER BY id);
SELECT row_number() OVER (ORDER BY id) - rank() OVER (ORDER BY total), row_number() OVER (ORDER BY id) / 2 FROM sales;
SELECT id, sum(quantity) OVER (ORDER BY at RANGE BETWEEN interval '2 days' PRECEDING AND CURRENT ROW) FROM sales;
SELECT id, sum(quantity) OVER (ORDER BY id ROWS BETWEEN 2 PRECEDING AND 1 PRECEDING) FROM sales;
WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 5) SELECT sum(n) FROM numbers;
SELECT name, (SELECT sum(quantity) FROM sales WHERE customer = name), (SELECT max(status) FROM sales WHERE customer = name) FROM customers;
SELECT id FROM sales s WHERE quantity * 9 > (SELECT sum(quantity) FROM sales t WHERE t.customer = s.customer);
SELECT id FROM sales WHERE id IN (SELECT quantity FROM sales) OR total > ANY (SELECT total FROM sales WHERE id < 3);
SELECT status, rank() OVER (ORDER BY status), sum(sum(quantity)) OVER (ORDER BY status) FROM sales GROUP BY 1 HAVING sum(quantity) > 80;
SELECT DISTINCT status FROM sales ORDER BY status DESC LIMIT 2;
SELECT status FROM sales UNION SELECT land FROM customers ORDER BY 1;
SELECT n, t FROM (VALUES (1 + 1, '2026-01-01'::date), (2.5::int, NULL)) AS given (n, t) ORDER BY n LIMIT 1 + 1;
