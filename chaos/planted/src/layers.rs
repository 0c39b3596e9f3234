//! The test layers, and the crates whose tests run for a defect: first the crate that has the defect,
//! then the crates that depend on it.

/// A kind of test that can detect defects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layer {
    /// The tests of the crates: unit tests, property tests, and clusters within one process.
    Tests,
    /// Simulated clusters, one seed after the other.
    Simulation,
    /// The storage crash suite.
    Crash,
}

impl Layer {
    /// All layers, in the order in which they run.
    pub(crate) const ALL: [Layer; 3] = [Layer::Tests, Layer::Simulation, Layer::Crash];

    /// Finds a layer by its name on the command line.
    pub(crate) fn named(name: &str) -> Option<Layer> {
        match name {
            "tests" => Some(Layer::Tests),
            "simulation" => Some(Layer::Simulation),
            "crash" => Some(Layer::Crash),
            _ => None,
        }
    }
}

/// Packages whose tests are built with the defects.
pub(crate) const PACKAGES: &[&str] = &[
    "thalweg-wal",
    "thalweg-storage",
    "thalweg-raft",
    "thalweg-catalog",
    "thalweg-client",
    "thalweg-shard",
    "thalweg-controller",
    "thalweg-lanes",
    "thalweg-tiering",
];

/// The packages whose tests run for a defect of the crate `home`, in order.
pub(crate) fn tests_of(home: &str) -> Vec<&'static str> {
    match home {
        "wal" => vec!["thalweg-wal", "thalweg-storage", "thalweg-raft"],
        "storage" => vec!["thalweg-storage", "thalweg-raft", "thalweg-shard"],
        "raft" => vec!["thalweg-raft", "thalweg-shard", "thalweg-controller"],
        "shard" => vec!["thalweg-shard"],
        "catalog" => vec!["thalweg-catalog", "thalweg-controller"],
        "controller" => vec!["thalweg-controller"],
        "lanes" => vec!["thalweg-lanes"],
        "tiering" => vec!["thalweg-tiering"],
        "client" => vec!["thalweg-client", "thalweg-controller"],
        _ => vec![],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_defect_has_tests_that_are_built() {
        for defect in crate::defects::load(&crate::build::root()).unwrap() {
            let tests = tests_of(&defect.home);
            assert!(!tests.is_empty(), "{}: add the tests of `{}` here", defect.name, defect.home);
            assert!(tests.iter().all(|package| PACKAGES.contains(package)));
        }
    }
}
