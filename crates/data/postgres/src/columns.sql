-- The columns of table $1, if its name is still $2. `base` is the type within all domains and arrays.
SELECT a.attname::text AS name,
       format_type(a.atttypid, a.atttypmod) AS declared,
       format_type(CASE WHEN base.is_array THEN a.atttypid ELSE base.oid END, -1)
           || coalesce(' COLLATE ' || nullif(a.attcollation, 0)::regcollation::text, '') AS compared_as,
       base.oid, base.modifier, base.is_array,
       a.attgenerated <> '' OR a.attidentity = 'a' AS is_generated,
       a.attidentity <> '' OR (pg_get_expr(d.adbin, d.adrelid) ~ '^nextval[(]|uuid\w*[(][)]') IS TRUE AS is_identity,
       a.attnotnull AND NOT a.atthasdef AND a.attidentity = '' AS is_required,
       ARRAY(SELECT i.indexrelid FROM pg_index i
             WHERE i.indrelid = $1 AND i.indisunique AND i.indisvalid AND i.indimmediate
               AND i.indpred IS NULL AND i.indexprs IS NULL AND a.attnum = ANY (i.indkey[0:i.indnkeyatts - 1])
       ) AS unique_indexes
FROM pg_attribute a
LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum,
LATERAL (
    WITH RECURSIVE layer (oid, modifier, is_array, depth) AS (
        SELECT a.atttypid, a.atttypmod, false, 0
        UNION ALL
        SELECT CASE t.typtype WHEN 'd' THEN t.typbasetype ELSE t.typelem END,
               greatest(modifier, t.typtypmod), is_array OR t.typtype <> 'd', depth + 1
        FROM layer, LATERAL (SELECT * FROM pg_type WHERE oid = layer.oid LIMIT 1) t
        WHERE t.typtype = 'd' OR t.typinput = 'array_in'::regproc
    )
    SELECT * FROM layer ORDER BY depth DESC LIMIT 1
) base
WHERE a.attrelid = $1 AND $1 = to_regclass($2) AND a.attnum > 0 AND NOT a.attisdropped
ORDER BY a.attnum
