//! Lists a bucket page by page, and reports which objects a lifecycle rule has archived.
//!
//! Holds: every listing ends. If the storage has more objects but no usable continuation token, the listing fails, because
//! callers take a missing name for a missing object.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::{Stream, TryStreamExt};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{ObjectMeta, Result};

use super::transport::Recorder;

/// The listings of one bucket. Cheap to clone.
#[derive(Clone)]
pub struct Pages(pub(super) Arc<dyn PaginatedListStore>);

/// One page of a listing.
#[derive(Debug)]
pub struct Page {
    /// Its objects, in the order of their names.
    pub objects: Vec<ListedObject>,
    /// Where the listing continues; `None` after the last page.
    pub next: Option<Continuation>,
}

/// An object in a listing.
#[derive(Debug)]
pub struct ListedObject {
    /// Its name, size and time.
    pub meta: ObjectMeta,
    /// Whether it is in a storage class that cannot be read without restoring it first.
    pub is_archived: bool,
}

/// The position after a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Continuation {
    token: String,
    pages: u64,
    /// The token after the last page whose number is a power of two. A cycle of any length returns to it (Brent's method).
    earlier: String,
}

impl Pages {
    /// The page at `from`, or the first page. `options` has no token.
    pub async fn page(
        &self,
        prefix: Option<&str>,
        from: Option<&Continuation>,
        mut options: PaginatedListOptions,
    ) -> Result<Page> {
        let recorder = Recorder::default();
        options.page_token = from.map(|from| from.token.clone());
        options.extensions.insert(recorder.clone());
        let listed = self.0.list_paginated(prefix, options).await?;
        let body = recorder.body();
        let xml = String::from_utf8_lossy(&body);
        let next = continuation(from, listed.page_token, element(&xml, "IsTruncated"));
        let next = next.map_err(|why| object_store::Error::Generic { store: "storage", source: why.into() })?;
        let archived = archived_files(&xml);
        let object = |meta: ObjectMeta| ListedObject {
            is_archived: meta.location.filename().is_some_and(|name| archived.contains(name)),
            meta,
        };
        Ok(Page { objects: listed.result.objects.into_iter().map(object).collect(), next })
    }

    /// All objects below a folder.
    pub(super) fn all(&self, folder: Option<&Path>) -> impl Stream<Item = Result<ObjectMeta>> + Send + use<> {
        let prefix = folder.filter(|folder| !folder.is_root()).map(|folder| format!("{folder}/"));
        let pages = self.clone();
        let pages = futures::stream::try_unfold(Some(None), move |from: Option<Option<Continuation>>| {
            let (pages, prefix) = (pages.clone(), prefix.clone());
            async move {
                let Some(from) = from else { return Ok::<_, object_store::Error>(None) };
                let page = pages.page(prefix.as_deref(), from.as_ref(), PaginatedListOptions::default()).await?;
                let objects = page.objects.into_iter().map(|object| Ok(object.meta));
                Ok(Some((futures::stream::iter(objects), page.next.map(Some))))
            }
        });
        pages.try_flatten()
    }
}

/// Where a listing continues after the page at `from`. Only S3 reports whether a page `is_truncated`.
fn continuation(
    from: Option<&Continuation>,
    token: Option<String>,
    is_truncated: Option<&str>,
) -> std::result::Result<Option<Continuation>, &'static str> {
    let token = match (token.filter(|token| !token.trim().is_empty()), is_truncated) {
        (None, Some("true")) => return Err("the listing is truncated, but the storage sent no continuation token"),
        (None, _) | (_, Some("false")) => return Ok(None),
        (Some(token), _) => token,
    };
    let Some(from) = from else { return Ok(Some(Continuation { earlier: token.clone(), token, pages: 1 })) };
    if token == from.token || token == from.earlier {
        return Err("the storage repeats a continuation token, so the listing would never end");
    }
    let pages = from.pages + 1;
    let earlier = if pages.is_power_of_two() { token.clone() } else { from.earlier.clone() };
    Ok(Some(Continuation { token, pages, earlier }))
}

/// The last segments of the names of the archived objects in a listing. The library's parser drops the storage class.
fn archived_files(xml: &str) -> BTreeSet<&str> {
    let is_archived_in_s3 = |entry: &&str| matches!(element(entry, "StorageClass"), Some("GLACIER" | "DEEP_ARCHIVE"));
    let of_s3 = xml.split("<Contents>").skip(1).filter(is_archived_in_s3).filter_map(|entry| element(entry, "Key"));
    let is_archived_in_azure = |entry: &&str| element(entry, "AccessTier") == Some("Archive");
    let of_azure = xml.split("<Blob>").skip(1).filter(is_archived_in_azure).filter_map(|entry| element(entry, "Name"));
    of_s3.chain(of_azure).filter_map(|name| name.rsplit('/').next()).collect()
}

/// The text of the first element with this name.
fn element<'x>(xml: &'x str, name: &str) -> Option<&'x str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    Some(rest.split_once('<')?.0.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_ends_at_an_empty_token_or_a_last_page_and_is_never_cut_short() {
        let next = |token: Option<&str>, is_truncated| continuation(None, token.map(str::to_owned), is_truncated);
        assert_eq!(
            [next(Some(""), None), next(None, None), next(Some("a"), Some("false"))],
            [Ok(None), Ok(None), Ok(None)]
        );
        assert!(next(Some(""), Some("true")).is_err() && next(None, Some("true")).is_err());
    }

    #[test]
    fn tokens_that_repeat_in_a_cycle_of_any_length_end_the_listing_with_an_error() {
        let fails = |token: &dyn Fn(u64) -> u64| {
            let step =
                |from: Option<Continuation>, page| continuation(from.as_ref(), Some(token(page).to_string()), None);
            (0..100).try_fold(None, step).is_err()
        };
        for (before, length) in (0..20).flat_map(|before| (1..20).map(move |length| (before, length))) {
            assert!(fails(&|page| if page < before { page } else { before + page % length }), "{before}, {length}");
        }
        assert!(!fails(&|page| page));
    }

    #[test]
    fn only_classes_that_cannot_be_read_at_once_count_as_archived() {
        let s3 = ["GLACIER", "STANDARD", "GLACIER_IR", "DEEP_ARCHIVE"].map(|class| {
            format!("<Contents><Key>a&amp;b/{class}</Key><StorageClass>{class}</StorageClass></Contents>")
        });
        assert_eq!(archived_files(&s3.concat()), ["DEEP_ARCHIVE", "GLACIER"].into());
        let azure = ["Cold", "Archive"].map(|tier| {
            format!("<Blob><Name>a/{tier}</Name><Properties><AccessTier>{tier}</AccessTier></Properties></Blob>")
        });
        assert_eq!(archived_files(&azure.concat()), ["Archive"].into());
    }
}
