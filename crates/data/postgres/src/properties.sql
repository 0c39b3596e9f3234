-- The properties of table $1 and its descendants that change what a statement does. Always one row.
-- $2 lists the commands that the delivery runs.
WITH RECURSIVE tree (oid) AS (
    SELECT $1 UNION SELECT inhrelid FROM pg_inherits, tree WHERE inhparent = tree.oid
), family AS (
    SELECT array_agg(oid) AS oids FROM tree
), command (name, trigger_bit, rule_event, policy_command) AS (
    SELECT * FROM (VALUES ('SELECT', 0, '1', 'r'), ('INSERT', 4, '3', 'a'), ('UPDATE', 16, '2', 'w'), ('DELETE', 8, '4', 'd')) v
    WHERE column1 = ANY ($2)
), relations AS (
    SELECT oid, relkind, relpersistence, relispartition FROM family, pg_class WHERE oid = ANY (oids)
), triggers AS (
    SELECT tgtype & 3 = 3 AS is_before_row, tgisinternal AND tgconstraint <> 0 AS is_constraint
    FROM family, pg_trigger, command WHERE tgrelid = ANY (oids) AND tgenabled <> 'D' AND tgtype & trigger_bit <> 0
), rules AS (
    SELECT name, is_instead FROM pg_rewrite, command WHERE ev_class = $1 AND ev_enabled <> 'D' AND ev_type::text = rule_event
), policies AS (
    SELECT name, polpermissive, pg_get_expr(polqual, polrelid) = 'true' AS is_unconditional
    FROM pg_policy, command
    WHERE polrelid = $1 AND polcmd::text IN (policy_command, '*')
      AND EXISTS (SELECT FROM unnest(polroles) r WHERE CASE r WHEN 0 THEN true ELSE pg_has_role(r, 'USAGE') END)
), indexes AS (
    SELECT i.* FROM family, pg_index i WHERE indrelid = ANY (oids) AND (indisunique OR indisexclusion)
), incoming_keys AS (
    -- `confrelid` has no index, but each foreign key has triggers on the table that it references.
    SELECT confrelid, confkey, conrelid = ANY (oids) AS is_own
    FROM family, pg_trigger, pg_constraint c WHERE tgrelid = ANY (oids) AND c.oid = tgconstraint AND confrelid = tgrelid
), expressions (class, oid) AS (
    SELECT tableoid, oid FROM pg_attrdef WHERE adrelid = $1
    UNION ALL SELECT c.tableoid, oid FROM family, pg_constraint c WHERE conrelid = ANY (oids)
    UNION ALL SELECT c.tableoid, oid FROM pg_attribute, pg_constraint c WHERE attrelid = $1 AND atttypid <> 0 AND contypid = atttypid
)
SELECT oids AS family,
       EXISTS (SELECT FROM triggers WHERE NOT is_constraint) AS has_triggers,
       EXISTS (SELECT FROM triggers WHERE is_before_row) AS has_before_triggers,
       EXISTS (SELECT FROM triggers) AND current_setting('session_replication_role') = 'replica' AS skips_triggers,
       ARRAY(SELECT name FROM rules) AS rules,
       EXISTS (SELECT FROM rules WHERE is_instead) AS has_instead_rules,
       row_security_active($1) AS has_row_security,
       ARRAY(SELECT name FROM command
             WHERE row_security_active($1) AND name NOT IN (SELECT name FROM policies WHERE polpermissive)
       ) AS missing_policies,
       row_security_active($1) AND (
           SELECT bool_or(polpermissive AND is_unconditional) AND bool_and(polpermissive OR is_unconditional)
           FROM policies WHERE name = 'SELECT'
       ) IS NOT TRUE AS may_hide_rows,
       EXISTS (SELECT FROM relations WHERE oid <> $1 AND NOT relispartition) AS has_child_tables,
       (SELECT min(oid)::regclass::text FROM relations WHERE relispartition AND relpersistence = 'u') AS unlogged_partition,
       (SELECT min(oid)::regclass::text FROM relations WHERE relispartition AND relkind = 'f') AS foreign_partition,
       ARRAY(SELECT indexrelid FROM indexes
             WHERE indrelid = $1 OR NOT (SELECT relispartition FROM pg_class WHERE oid = indexrelid)
       ) AS unique_indexes,
       EXISTS (SELECT FROM indexes WHERE NOT indimmediate) AS has_deferrable_index,
       ARRAY(SELECT indexrelid FROM indexes, unnest(indkey::int2[], indcollation::oid[]) k (number, collation_id), pg_attribute
             WHERE attrelid = indrelid AND attnum = number AND attcollation <> collation_id
               AND NOT (SELECT bool_and(collisdeterministic) FROM pg_collation WHERE oid IN (attcollation, collation_id))
       ) AS recollated_indexes,
       ARRAY(SELECT DISTINCT attname::text FROM incoming_keys, pg_attribute WHERE attrelid = confrelid AND attnum = ANY (confkey)
       ) AS referenced_columns,
       EXISTS (SELECT FROM incoming_keys WHERE is_own) AS references_itself,
       -- Built-in functions have no dependencies, and those in C, such as UUID generators, do not query the table.
       EXISTS (SELECT FROM expressions e, pg_depend d
               WHERE classid = e.class AND objid = e.oid AND refclassid = 'pg_proc'::regclass
                 AND (SELECT provolatile <> 'i' AND probin IS NULL FROM pg_proc WHERE oid = refobjid)
       ) AS calls_functions
FROM family
