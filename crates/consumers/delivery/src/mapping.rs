//! The stage between record and row, together with the schema [`registry`] that it needs.

mod registry;

use std::sync::Arc;

use thalweg_catalog::Place;
use thalweg_egress::Outgoing;
use thalweg_mapping::Stage;

use crate::connections::Connections;
use crate::definition::Definition;
use crate::error::TargetError;
use registry::Registry;

/// The mapping of one delivery. It is kept from plan to plan, because both of its parts cache schemas.
pub(crate) struct Mapping {
    definition: Arc<Definition>,
    pub(crate) stage: Stage,
    pub(crate) registry: Option<Registry>,
}

impl Mapping {
    /// `None` if the settings need no stage. Returns the mapping that is already `open` if it still applies.
    pub(crate) fn of(
        definition: &Arc<Definition>,
        connections: &dyn Connections,
        outgoing: &Outgoing,
        open: Option<Arc<Mapping>>,
    ) -> Result<Option<Arc<Mapping>>, TargetError> {
        let connection = match definition.mapping.registry.as_str() {
            "" => None,
            name => Some(connections.connection(name).ok_or_else(|| TargetError::NoPlace(name.to_owned()))?),
        };
        if let Some(open) =
            open.filter(|open| open.definition == *definition && open.connection() == connection.as_ref())
        {
            return Ok(Some(open));
        }
        let Some(stage) = definition.stage()? else { return Ok(None) };
        let registry = connection.map(|connection| Registry::new(connection, outgoing)).transpose()?;
        Ok(Some(Arc::new(Mapping { definition: definition.clone(), stage, registry })))
    }

    fn connection(&self) -> Option<&Arc<Place>> {
        self.registry.as_ref().map(|registry| &registry.connection)
    }
}
