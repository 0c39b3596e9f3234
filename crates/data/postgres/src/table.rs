//! What the server's catalog says about a table. Each transaction queries it again.

use thalweg_mapping::Target;
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::address::Address;
use crate::error::Error;
use crate::positions;
use crate::session::Session;
use crate::value::Kind;

/// Whether a table exists, and what the user may do there.
pub(crate) struct Table {
    pub(crate) role: String,
    /// `None` if the schema is missing.
    pub(crate) may_use: Option<bool>,
    pub(crate) may_create: bool,
    /// `None` if the table is missing.
    pub(crate) oid: Option<u32>,
    pub(crate) is_table: bool,
    pub(crate) is_logged: bool,
    pub(crate) has_unlogged_positions: bool,
    pub(crate) rights: Vec<String>,
    /// `None` if the table of positions is missing.
    pub(crate) may_keep_positions: Option<bool>,
    /// The sequences of its defaults that the user may not use.
    pub(crate) closed_sequences: Vec<String>,
}

pub(crate) struct Column {
    pub(crate) name: String,
    /// Its type, for people.
    pub(crate) declared: String,
    /// Its type and collation for a cast, without a length, to which a cast would cut.
    pub(crate) compared_as: String,
    /// The type in which equal values have equal hashes.
    pub(crate) hashed_as: String,
    /// The schema of its type's comparison operators, in SQL.
    pub(crate) operator_schema: String,
    /// Follows each parameter. `money` is sent as `numeric`, because its own syntax depends on `lc_monetary`.
    pub(crate) input_cast: &'static str,
    pub(crate) kind: Kind,
    pub(crate) target: Target,
    pub(crate) is_composite: bool,
    pub(crate) has_default: bool,
    /// The server takes no value for it.
    pub(crate) is_generated: bool,
    /// Its default is a new number or UUID, to which other rows may refer.
    pub(crate) is_identity: bool,
    pub(crate) is_required: bool,
    /// Those with this column that `ON CONFLICT` can use.
    pub(crate) unique_indexes: Vec<u32>,
}

impl Table {
    pub(crate) async fn read(session: &Session, address: &Address) -> Result<Table, Error> {
        let positions = positions::table_name(&address.name);
        let row = session
            .query_one(
                include_str!("table.sql"),
                &[(&address.schema, Type::NAME), (&address.name, Type::NAME), (&positions, Type::NAME)],
            )
            .await?;
        Ok(Table {
            role: row.try_get("role")?,
            may_use: row.try_get("may_use")?,
            may_create: row.try_get("may_create")?,
            oid: row.try_get("oid")?,
            is_table: row.try_get("is_table")?,
            is_logged: row.try_get("is_logged")?,
            has_unlogged_positions: row.try_get("has_unlogged_positions")?,
            rights: row.try_get("rights")?,
            may_keep_positions: row.try_get("may_keep_positions")?,
            closed_sequences: row.try_get("closed_sequences")?,
        })
    }

    pub(crate) async fn columns(&self, session: &Session, address: &Address) -> Result<Vec<Column>, Error> {
        let name = address.qualified();
        let rows = session.query(include_str!("columns.sql"), &[(&self.oid, Type::OID), (&name, Type::TEXT)]).await?;
        if rows.is_empty() {
            return Err(Error::failed(format!("table {name} has no columns, or has just been replaced")));
        }
        rows.iter().map(column).collect()
    }

    /// If the user cannot see all rows, any allocated page counts as a row.
    pub(crate) async fn has_rows(&self, session: &Session, address: &Address) -> Result<bool, Error> {
        let has_pages =
            "EXISTS (SELECT FROM (SELECT $1 UNION SELECT relid::oid FROM pg_partition_tree($1)) family (oid)
             WHERE pg_relation_size(oid) > 0)";
        let statement = if self.rights.iter().any(|right| right == "SELECT") {
            format!("SELECT EXISTS (SELECT FROM {}) OR row_security_active($1) AND {has_pages}", address.qualified())
        } else {
            format!("SELECT {has_pages}")
        };
        Ok(session.query_one(&statement, &[(&self.oid, Type::OID)]).await?.try_get(0)?)
    }
}

fn column(row: &Row) -> Result<Column, Error> {
    let oid = row.try_get("oid")?;
    let is_array = row.try_get("is_array")?;
    let kind = Kind::of(oid, row.try_get("modifier")?);
    Ok(Column {
        name: row.try_get("name")?,
        declared: row.try_get("declared")?,
        compared_as: row.try_get("compared_as")?,
        hashed_as: row.try_get("hashed_as")?,
        operator_schema: row.try_get("operator_schema")?,
        input_cast: match (oid == Type::MONEY.oid(), is_array) {
            (true, true) => "::numeric[]",
            (true, false) => "::numeric",
            (false, _) => "",
        },
        target: Target::of_postgres(row.try_get("type_name")?),
        is_composite: row.try_get("is_composite")?,
        has_default: row.try_get("has_default")?,
        kind: if is_array { Kind::Array(Box::new(kind)) } else { kind },
        is_generated: row.try_get("is_generated")?,
        is_identity: row.try_get("is_identity")?,
        is_required: row.try_get("is_required")?,
        unique_indexes: row.try_get("unique_indexes")?,
    })
}
