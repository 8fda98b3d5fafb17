//! The memory limit of the control group that this process is in, under cgroup v1 and v2.

use std::path::{Component, Path, PathBuf};

use crate::provided::ReadFile;

/// Version 1 writes "no limit" as a number near 2^63.
const NO_LIMIT_BYTES: u64 = 1 << 62;

/// The memory beyond which the kernel kills the process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct MemoryLimit {
    pub(super) bytes: u64,
    /// Where it stands.
    pub(super) file: PathBuf,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Version {
    One,
    Two,
}

/// The smallest limit of the own group and of those above it. What can not be read or understood is no limit.
pub(super) fn memory_limit(read_file: ReadFile<'_>) -> Option<MemoryLimit> {
    let read = |path: &Path| Some(String::from_utf8_lossy(&read_file(path).ok()?).into_owned());
    let groups = read(Path::new("/proc/self/cgroup"))?;
    let (version, group) = own_group(&groups)?;
    let mounts = read(Path::new("/proc/self/mountinfo"))?;
    let folders = mounts.lines().filter_map(|it| folders(it, version, group));
    let files = folders.flatten().flat_map(|folder| {
        let names = match version {
            // The statistics also know the groups above, which a container does not see.
            Version::One => &["memory.limit_in_bytes", "memory.stat"][..],
            Version::Two => &["memory.max"][..],
        };
        names.iter().map(move |name| folder.join(name))
    });
    let limits = files.filter_map(|file| {
        let bytes = bytes_in(&read(&file)?)?;
        Some(MemoryLimit { bytes, file })
    });
    limits.min_by_key(|it| it.bytes)
}

/// The memory of the machine, if the kernel tells it.
pub(super) fn machine_bytes(read_file: ReadFile<'_>) -> Option<u64> {
    let text = read_file(Path::new("/proc/meminfo")).ok()?;
    let text = String::from_utf8_lossy(&text);
    let kib = text.split_once("MemTotal:")?.1.split_whitespace().next()?;
    kib.parse::<u64>().ok()?.checked_mul(1 << 10)
}

/// By the lines `id:controllers:path`. A machine with both versions has the memory controller in the first.
fn own_group(groups: &str) -> Option<(Version, &Path)> {
    let path_with = |controller: &str| {
        groups.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            let has_it = controllers.split(',').any(|it| it == controller);
            has_it.then(|| Path::new(path))
        })
    };
    let first = path_with("memory").map(|path| (Version::One, path));
    first.or_else(|| Some((Version::Two, path_with("")?)))
}

/// The folders of a group and of those above it, as far as one mount shows them. A line of `mountinfo` is
/// `id parent major:minor root mount-point options [tags] - type source super-options`.
fn folders(mount: &str, version: Version, group: &Path) -> Option<Vec<PathBuf>> {
    let (place, kind) = mount.split_once(" - ")?;
    let mut kind = kind.split(' ');
    let has_memory = match (version, kind.next()?) {
        (Version::One, "cgroup") => kind.nth(1)?.split(',').any(|it| it == "memory"),
        (Version::Two, "cgroup2") => true,
        (Version::One | Version::Two, _) => false,
    };
    let mut place = place.split(' ').skip(3).map(unescaped);
    let (root, point) = (place.next()?, place.next()?);
    let below = group.strip_prefix(root).ok()?;
    // A group outside of the namespace begins with `..`.
    let is_seen = has_memory && !below.components().any(|it| it == Component::ParentDir);
    is_seen.then(|| below.ancestors().map(|it| point.join(it)).collect())
}

/// A path of `mountinfo`. The names of systemd's units have backslashes.
fn unescaped(path: &str) -> PathBuf {
    path.replace("\\040", " ").replace("\\134", "\\").into()
}

/// The limit in a file that has one number, or in `memory.stat`.
fn bytes_in(text: &str) -> Option<u64> {
    let mut lines = text.lines();
    let inherited = lines.find_map(|it| it.strip_prefix("hierarchical_memory_limit "));
    let bytes = inherited.unwrap_or(text).trim().parse().ok()?;
    (bytes < NO_LIMIT_BYTES).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const V2: &str = "1 0 8:1 / / rw - ext4 /dev/a rw\n2 1 0:2 / /c rw shared:4 - cgroup2 none rw";
    const BOTH: &str = "2 1 0:2 / /c/unified rw - cgroup2 none rw\n\
        3 1 0:3 / /c/cpu rw - cgroup cgroup rw,cpu\n\
        4 1 0:4 / /c/memory rw - cgroup cgroup rw,memory";

    #[track_caller]
    fn check(groups: &str, mounts: &str, files: &[(&str, &str)], expected: Option<u64>) {
        let proc = [
            ("/proc/self/cgroup", groups),
            ("/proc/self/mountinfo", mounts),
        ];
        let found = memory_limit(&|path| {
            let file = proc.iter().chain(files).find(|it| Path::new(it.0) == path);
            Ok(file.ok_or(std::io::ErrorKind::NotFound)?.1.into())
        });
        assert_eq!(found.map(|it| it.bytes), expected);
    }

    #[test]
    fn the_smallest_limit_on_the_way_to_the_root_counts() {
        let files = [
            ("/c/a/memory.max", "700\n"),
            ("/c/a/b/memory.max", "max\n"),
            ("/c/a/b/c:d/memory.max", "900\n"),
            ("/c/a/other/memory.max", "5\n"),
        ];
        check("0::/a/b/c:d\n", V2, &files, Some(700));
        check("0::/a/other\n", V2, &files, Some(5));
        check("0::/\n", V2, &files, None);
        check("0::/\n", V2, &[("/c/memory.max", "8\n")], Some(8));
    }

    #[test]
    fn version_1_counts_where_it_has_the_memory() {
        let groups = "5:cpu:/x\n4:blkio,memory:/a\n0::/a\n";
        let mut files = vec![
            ("/c/unified/a/memory.max", "1\n"),
            ("/c/cpu/a/memory.limit_in_bytes", "2\n"),
            ("/c/memory/memory.limit_in_bytes", "9223372036854771712\n"),
        ];
        check(groups, BOTH, &files, None);
        files.push(("/c/memory/a/memory.limit_in_bytes", "700\n"));
        check(groups, BOTH, &files, Some(700));
        let stat = "cache 3\nhierarchical_memory_limit 600\nhierarchical_memsw_limit 4\n";
        files.push(("/c/memory/a/memory.stat", stat));
        check(groups, BOTH, &files, Some(600));
    }

    #[test]
    fn a_container_may_have_only_its_own_group_mounted() {
        let mounts = r"4 1 0:4 /pod\134x2d1 /my\040c ro - cgroup cgroup rw,memory";
        let files = [("/my c/memory.limit_in_bytes", "700\n")];
        check(r"4:memory:/pod\x2d1", mounts, &files, Some(700));
        check("4:memory:/other", mounts, &files, None);
        check("0::/../other", V2, &[("/c/memory.max", "8")], None);
    }

    #[test]
    fn nonsense_is_no_limit() {
        for text in ["", "-1", "1 2", "12G", "99999999999999999999", ": - \n::"] {
            check("0::/", V2, &[("/c/memory.max", text)], None);
            check(text, text, &[("/c/memory.max", "8")], None);
        }
    }
}
