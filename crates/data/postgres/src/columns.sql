-- The columns of table $1, if its name is still $2. `base` is the type within all domains and arrays.
SELECT a.attname::text AS name,
       format_type(a.atttypid, a.atttypmod) AS declared,
       compared_as,
       -- `bit` and `money` have no hash function, and the hash of an enum changes in a dump.
       CASE WHEN NOT (SELECT collisdeterministic FROM pg_collation WHERE oid = a.attcollation) THEN compared_as
            WHEN NOT base.is_array AND b.typname IN ('int2', 'int4', 'int8', 'numeric', 'money') THEN 'numeric'
            WHEN b.typname IN ('text', 'bpchar', 'uuid') THEN 'text'
            WHEN b.typname ~ '^(num|date|ts|tstz)(multi)?range$'
              OR b.oid IN (SELECT opcintype FROM pg_opclass c, pg_amproc
                           WHERE opcmethod = (SELECT oid FROM pg_am WHERE amname = 'hash') AND opcdefault
                             AND amprocfamily = opcfamily AND amproclefttype = opcintype AND amprocnum = 2) THEN compared_as
            ELSE 'text'
       END AS hashed_as,
       coalesce((SELECT oprnamespace::regnamespace::text FROM pg_operator
                 WHERE oprname = '=' AND oprleft = b.oid AND oprright = b.oid AND oprnamespace = b.typnamespace
                   AND b.typtype = 'b' AND NOT base.is_array), 'pg_catalog') AS operator_schema,
       base.oid, base.is_array, b.typname::text AS type_name, b.typtype = 'c' AS is_composite,
       CASE base.oid WHEN 'money'::regtype THEN scale(1::money::numeric) ELSE base.modifier END AS modifier,
       a.atthasdef OR (SELECT typdefault IS NOT NULL FROM pg_type WHERE oid = a.atttypid) AS has_default,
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
) base,
LATERAL (SELECT * FROM pg_type WHERE oid = base.oid LIMIT 1) b,
concat(format_type(CASE WHEN base.is_array THEN a.atttypid ELSE base.oid END, -1),
       ' COLLATE ' || nullif(a.attcollation, 0)::regcollation::text) compared_as
WHERE a.attrelid = $1 AND $1 = to_regclass($2) AND a.attnum > 0 AND NOT a.attisdropped
ORDER BY a.attnum
