//! Links between pages, read as GitHub reads them.

use std::collections::{BTreeMap, BTreeSet};

use pulldown_cmark::{Event, LinkType, Options, Parser, Tag, TagEnd};

use super::Problem;
use super::workspace::{Workspace, root};

/// Every relative link of a page names a file that exists, and every anchor a heading of its page.
pub(super) fn resolve(workspace: &Workspace) -> Vec<Problem> {
    let pages = || workspace.texts_in("").filter(|it| it.0.ends_with(".md"));
    let anchors: BTreeMap<_, _> = pages().map(|(file, text)| (file, anchors(text))).collect();
    let mut problems = Vec::new();
    for (file, text) in pages() {
        for (line, link) in relative_links(text) {
            let (path, anchor) = link.split_once('#').unwrap_or((&link, ""));
            let target = target(file, path);
            let exists = |path: &String| root().join(path).try_exists().unwrap_or(false);
            let lacking = match target.as_deref().and_then(|it| anchors.get(it)) {
                Some(known) if anchor.is_empty() || known.contains(anchor) => continue,
                Some(_) => "heading",
                None if target.as_ref().is_some_and(exists) => continue,
                None => "file",
            };
            problems.push(format!("{file}:{line}: {link}: there is no such {lacking}"));
        }
    }
    problems
}

/// The links and images of a page that stay in the repository, each with its line.
fn relative_links(page: &str) -> impl Iterator<Item = (usize, String)> {
    let events = parse(page).into_offset_iter();
    events.filter_map(|(event, range)| {
        let Event::Start(
            Tag::Link {
                link_type,
                dest_url,
                ..
            }
            | Tag::Image {
                link_type,
                dest_url,
                ..
            },
        ) = event
        else {
            return None;
        };
        let is_relative = link_type != LinkType::Email && !dest_url.contains(':');
        let line = page[..range.start].matches('\n').count() + 1;
        is_relative.then(|| (line, dest_url.into_string()))
    })
}

/// The path from the root that `link` on the page `file` means; `None` if it leaves the repository.
fn target(file: &str, link: &str) -> Option<String> {
    let mut parts: Vec<&str> = file.split('/').collect();
    if link.starts_with('/') {
        parts.clear();
    } else if !link.is_empty() {
        parts.pop();
    }
    for part in link.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()?),
            name => parts.push(name),
        }
    }
    Some(parts.join("/"))
}

/// The anchors of a page's headings. A heading that is repeated gets a number.
fn anchors(page: &str) -> BTreeSet<String> {
    let (mut anchors, mut heading) = (BTreeSet::new(), String::new());
    for event in parse(page) {
        if let Event::Start(Tag::Heading { .. }) = event {
            heading.clear();
        } else if let Event::Text(text) | Event::Code(text) = event {
            heading += &text;
        } else if let Event::End(TagEnd::Heading(_)) = event {
            let mut name = heading.to_lowercase().replace(' ', "-");
            name.retain(|it| it.is_alphanumeric() || "-_".contains(it));
            let (mut anchor, mut number) = (name.clone(), 0);
            while !anchors.insert(anchor) {
                number += 1;
                anchor = format!("{name}-{number}");
            }
        }
    }
    anchors
}

fn parse(page: &str) -> Parser<'_> {
    Parser::new_ext(page, Options::ENABLE_TABLES)
}

#[cfg(test)]
mod tests {
    use super::{Workspace, resolve};

    #[test]
    fn links_and_anchors_resolve() {
        let other = "# B\r\n## What's `new`?\r\n## B\r\n```\r\n# Comment\r\n```\r\n";
        let check = |link: &str, lacking: Option<&str>| {
            let page = format!("# A\n\n| x |\n| - |\n| [text]({link}) `[no](link)` |\n");
            let files = [("docs/use/a.md", page.as_str()), ("docs/b.md", other)];
            let expected =
                lacking.map(|it| format!("docs/use/a.md:5: {link}: there is no such {it}"));
            assert_eq!(resolve(&Workspace::of(&files)), Vec::from_iter(expected));
        };
        check("#a", None);
        check("../b.md#whats-new", None);
        check("/docs/b.md#b-1", None);
        check("../../xtask/src/", None);
        check("https://example.org/c.md", None);
        check("#b", Some("heading"));
        check("../b.md#comment", Some("heading"));
        check("../b.md#b-2", Some("heading"));
        check("b.md", Some("file"));
        check("../../..", Some("file"));
    }
}
