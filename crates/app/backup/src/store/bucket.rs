//! How the objects of a bucket are listed.

use std::time::Duration;

use futures::{Stream, TryStreamExt};
use object_store::list::PaginatedListOptions;
use object_store::path::{self, Path};
use thalweg_egress::bucket::{Continuation, ListedObject, Pages, in_time};

use super::{Found, StoreError};

/// The most objects in a page of a listing.
const PAGE_MAX: usize = 1000;

/// Where a listing continues.
#[derive(Clone, Debug, Default)]
struct Place {
    /// After this page.
    token: Option<Continuation>,
    /// After this key, if there is no token.
    after: Option<String>,
    /// With at most so many objects in the next page.
    page_max: usize,
    /// Whether a key that cannot be listed is less than a page away.
    is_near: bool,
}

/// The objects whose names begin with `folder` and a slash. The first page begins after `after`, and has at most `page_max`.
///
/// The library refuses a whole page that has a key such as `a//b`, and names the key. The page is then listed in smaller
/// parts until the key is alone in one, which is passed over.
pub(super) fn objects(
    pages: Pages,
    folder: &Path,
    after: Option<&Path>,
    page_max: usize,
    patience: Option<Duration>,
) -> impl Stream<Item = Result<Found, StoreError>> + Send + use<> {
    let prefix = if folder.is_root() { None } else { Some(format!("{folder}/")) };
    let first = Place { after: after.map(Path::to_string), page_max: page_max.clamp(1, PAGE_MAX), ..Place::default() };
    let found = futures::stream::try_unfold(Some(first), move |place| {
        let (pages, prefix) = (pages.clone(), prefix.clone());
        async move {
            let Some(place) = place else { return Ok::<_, StoreError>(None) };
            let options = PaginatedListOptions {
                offset: place.after.clone(),
                max_keys: (place.page_max < PAGE_MAX).then_some(place.page_max),
                ..PaginatedListOptions::default()
            };
            let page = in_time(patience, pages.page(prefix.as_deref(), place.token.as_ref(), options)).await;
            let (objects, next) = match page {
                Ok(page) => {
                    let page_max = if place.is_near { place.page_max } else { (place.page_max * 8).min(PAGE_MAX) };
                    let next = |token| Place { token: Some(token), after: None, page_max, is_near: place.is_near };
                    (page.objects, page.next.map(next))
                }
                Err(object_store::Error::InvalidPath { source }) => {
                    (Vec::new(), Some(before_or_after(&place, source)?))
                }
                Err(error) => return Err(error.into()),
            };
            let found = |ListedObject { meta, is_archived }| Ok(Found { is_archived, ..Found::from(meta) });
            Ok(Some((futures::stream::iter(objects.into_iter().map(found)), next)))
        }
    });
    found.try_flatten()
}

/// Where to continue after a page with a key that no object of a backup has.
fn before_or_after(place: &Place, odd: path::Error) -> Result<Place, StoreError> {
    if place.page_max > 1 {
        return Ok(Place { page_max: place.page_max / 2, is_near: true, ..place.clone() });
    }
    match odd {
        path::Error::EmptySegment { path } | path::Error::BadSegment { path, .. }
            if place.after.as_ref() != Some(&path) =>
        {
            Ok(Place { token: None, after: Some(path), page_max: 1, is_near: false })
        }
        odd => Err(StoreError::Object(format!(
            "cannot continue listing the storage after an object with an invalid name: {odd}"
        ))),
    }
}
