//! A page of a listing, before the library reads it.

use std::collections::BTreeSet;

use object_store::path::Path;

use super::xml::element;

/// The element of one object, and that of its name: in S3 and Google, and in Azure.
const ENTRIES: [(&str, &str, &str); 2] = [
    ("<Contents>", "</Contents>", "Key"),
    ("<Blob>", "</Blob>", "Name"),
];
/// The classes whose objects can not be read before they are restored. Google's `ARCHIVE` can.
const ARCHIVES: [&str; 3] = [
    "<StorageClass>GLACIER<",
    "<StorageClass>DEEP_ARCHIVE<",
    "<AccessTier>Archive<",
];

/// The whole names of a page's archived objects. The library reads no class, but hands on the extensions of an answer.
#[derive(Debug, Clone, Default)]
pub(super) struct ArchivedNames(pub(super) BTreeSet<String>);

/// The page without the names that are no paths. A bucket allows any name, and the library refuses a whole page for one.
pub(super) fn read(page: &str) -> (String, ArchivedNames) {
    let (open, close, name) = ENTRIES[usize::from(page.contains("<EnumerationResults"))];
    let (mut kept, mut rest) = (String::with_capacity(page.len()), page);
    let mut archived = BTreeSet::new();
    while let Some((before, entry)) = rest.split_once(open)
        && let Some((entry, after)) = entry.split_once(close)
    {
        kept += before;
        let name = element(entry, name);
        if name.as_deref().is_none_or(is_path) {
            kept.extend([open, entry, close]);
            archived.extend(name.filter(|_| ARCHIVES.iter().any(|it| entry.contains(*it))));
        }
        rest = after;
    }
    (kept + rest, ArchivedNames(archived))
}

/// Whether the library takes the name as it is. It would take the slash off one that stands for a folder.
fn is_path(name: &str) -> bool {
    Path::parse(name.trim_end()).is_ok_and(|path| path.as_ref() == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_that_are_paths_stay() {
        let own = ["p/a", "p/a b/&amp;&#39;"];
        let foreign = [
            "p//a", "/p", "p/", "p/../a", "p/.. ", "p/&#x1;", "p/&#0;", "p/\n",
        ];
        for (root, (open, close, name)) in ["ListBucketResult", "EnumerationResults"]
            .into_iter()
            .zip(ENTRIES)
        {
            let page = |names: &[&str]| {
                let entries = names
                    .iter()
                    .map(|it| format!("{open}<{name}>{it}</{name}>{close}"));
                format!("<{root}>{}</{root}>", Vec::from_iter(entries).concat())
            };
            let all = page(&[&foreign[..], &own[..], &foreign[..]].concat());
            assert_eq!(read(&all).0, page(&own));
        }
    }

    #[test]
    fn a_class_is_archived_if_a_read_has_to_wait_for_a_restore() {
        for (class, is_archived) in [
            ("GLACIER", true),
            ("DEEP_ARCHIVE", true),
            ("GLACIER_IR", false),
            ("ARCHIVE", false),
        ] {
            let page =
                format!("<Contents><Key>a</Key><StorageClass>{class}</StorageClass></Contents>");
            assert_eq!(read(&page).1.0.contains("a"), is_archived, "{class}");
        }
        let of_azure =
            "<EnumerationResults><Blob><Name>a</Name><AccessTier>Archive</AccessTier></Blob>";
        assert!(read(of_azure).1.0.contains("a"));
    }
}
