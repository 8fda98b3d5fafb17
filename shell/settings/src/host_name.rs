//! The name of this machine, which Kafka advertises where a listener has no host.

use std::path::Path;

use super::providers::World;

/// The full name, if the system says one.
pub(super) fn of(world: &World<'_>) -> Option<String> {
    let read = |path| String::from_utf8((world.read_file)(Path::new(path)).ok()?).ok();
    let own = read("/proc/sys/kernel/hostname")?;
    let own = Some(own.trim()).filter(|it| !it.is_empty())?;
    let hosts = read("/etc/hosts").unwrap_or_default();
    Some(canonical(own, &hosts).unwrap_or(own).to_owned())
}

/// The first name that `hosts` has for the address of `own`, as Java finds it. Under Kubernetes other pods can resolve only
/// that one.
fn canonical<'a>(own: &str, hosts: &'a str) -> Option<&'a str> {
    let lines = || {
        hosts.lines().filter_map(|line| {
            let mut words = line.split('#').next()?.split_whitespace();
            Some((words.next()?, words))
        })
    };
    let (address, _) =
        lines().find(|it| it.1.clone().any(|name| name.eq_ignore_ascii_case(own)))?;
    lines().find(|it| it.0 == address)?.1.next()
}

#[cfg(test)]
mod tests {
    use super::canonical;

    #[test]
    fn the_first_name_of_the_address_counts() {
        let hosts = "127.0.0.1 localhost # c\n127.0.0.1 a\n\n192.0.2.1\tb.example B\n";
        let found = ["a", "b", "c"].map(|own| canonical(own, hosts));
        assert_eq!(found, [Some("localhost"), Some("b.example"), None]);
    }
}
