//! A page of a listing, before the library reads it.

use object_store::path::Path;

use super::xml::element;

/// The element of one object, and that of its name: in S3 and Google, and in Azure.
const ENTRIES: [(&str, &str, &str); 2] = [
    ("<Contents>", "</Contents>", "Key"),
    ("<Blob>", "</Blob>", "Name"),
];

/// The page without the names that are no paths. A bucket allows any name, and the library refuses a whole page for one.
pub(super) fn without_foreign(page: &str) -> String {
    let (open, close, name) = ENTRIES[usize::from(page.contains("<EnumerationResults"))];
    let (mut kept, mut rest) = (String::with_capacity(page.len()), page);
    while let Some((before, entry)) = rest.split_once(open)
        && let Some((entry, after)) = entry.split_once(close)
    {
        kept += before;
        if element(entry, name).is_none_or(|it| is_path(&it)) {
            kept.extend([open, entry, close]);
        }
        rest = after;
    }
    kept + rest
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
            assert_eq!(without_foreign(&all), page(&own));
        }
    }
}
