//! A shorter form of a schedule's progress, for the long shard IDs of restored streams. Pure.
//!
//! Holds: earlier releases cannot read it, so it is stored only if the table refuses the usual form.

use serde::{Deserialize, Serialize};

use crate::{Cut, Progress};

/// Progress whose cuts are stored separately.
#[derive(Serialize, Deserialize)]
pub(crate) struct ShortForm {
    without_cuts: Progress,
    /// For each shard of each cut: the distance from the preceding shard's ID, and the log index.
    cuts: Vec<Vec<(u32, u64)>>,
}

fn cuts_of(progress: &mut Progress) -> impl Iterator<Item = &mut Cut> {
    let ends = progress.begun.iter_mut().map(|begun| &mut begun.ends);
    progress.starts.iter_mut().chain(ends).flat_map(|cuts| cuts.values_mut())
}

impl From<Progress> for ShortForm {
    fn from(mut progress: Progress) -> ShortForm {
        let shorten = |cut: Cut| {
            let mut previous = 0;
            Vec::from_iter(cut.into_iter().map(|(id, index)| (id - std::mem::replace(&mut previous, id), index)))
        };
        let cuts = cuts_of(&mut progress).map(std::mem::take).map(shorten).collect();
        ShortForm { without_cuts: progress, cuts }
    }
}

impl From<ShortForm> for Progress {
    fn from(ShortForm { without_cuts: mut progress, cuts }: ShortForm) -> Progress {
        for (cut, shards) in cuts_of(&mut progress).zip(cuts) {
            let mut id = 0_u32;
            for (distance, index) in shards {
                id = id.saturating_add(distance);
                cut.insert(id, index);
            }
        }
        progress
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_map;
    use proptest::prelude::*;
    use thalweg_client::UnixMillis;

    use super::*;
    use crate::{Begun, Cuts};

    fn cuts() -> impl Strategy<Value = Option<Cuts>> {
        prop::option::of(btree_map(any::<u64>(), btree_map(any::<u32>(), any::<u64>(), 0..4), 0..3))
    }

    proptest! {
        #[test]
        fn the_short_form_keeps_all_cuts_and_is_never_mistaken_for_the_usual_one(starts in cuts(), ends in cuts()) {
            let begun = ends.map(|ends| Begun { at: UnixMillis(1), ends });
            let progress = Progress { starts, begun, ..Progress::new(UnixMillis(2)) };
            let stored = serde_json::to_string(&ShortForm::from(progress.clone())).unwrap();
            prop_assert_eq!(Progress::from(serde_json::from_str::<ShortForm>(&stored).unwrap()), progress);
            prop_assert!(serde_json::from_str::<Progress>(&stored).is_err());
        }
    }
}
