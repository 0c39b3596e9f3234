-- What the user may do with table $2 of schema $1, and with its positions in $3. Always one row.
SELECT current_user::text AS role,
       has_schema_privilege(n.oid, 'USAGE') AS may_use,
       has_schema_privilege(n.oid, 'CREATE') IS TRUE AS may_create,
       t.oid,
       (t.relkind IN ('r', 'p')) IS TRUE AS is_table,
       (t.relpersistence = 'p') IS TRUE AS is_logged,
       (p.relpersistence = 'u') IS TRUE AS has_unlogged_positions,
       ARRAY(SELECT r FROM unnest(rights) r WHERE has_table_privilege(t.oid, r)) AS rights,
       (SELECT bool_and(has_table_privilege(p.oid, r)) FROM unnest(rights) r) AS may_keep_positions,
       ARRAY(SELECT s.oid::regclass::text
             FROM pg_attrdef a
             JOIN pg_depend d ON d.classid = 'pg_attrdef'::regclass AND d.objid = a.oid
             JOIN pg_class s ON d.refclassid = 'pg_class'::regclass AND s.oid = d.refobjid
             WHERE a.adrelid = t.oid
               AND CASE WHEN s.relkind = 'S' THEN NOT has_sequence_privilege(s.oid, 'USAGE, UPDATE') END
       ) AS closed_sequences
FROM (SELECT ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE'] AS rights) wanted
LEFT JOIN pg_namespace n ON n.nspname = $1
LEFT JOIN pg_class t ON t.relnamespace = n.oid AND t.relname = $2
LEFT JOIN pg_class p ON p.relnamespace = n.oid AND p.relname = $3
