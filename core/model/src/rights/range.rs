//! The host of an ACL in CIDR notation, as Kafka has it from 4.4 on.

use core::net::IpAddr;

/// The addresses that begin with the same bits, such as `10.0.0.0/8`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AddressRange {
    address: IpAddr,
    prefix_bits: u32,
}

impl AddressRange {
    /// `None` if the text is no range. One of IPv4 addresses in IPv6's notation is none, as no client would be in it.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (address, prefix_bits) = text.split_once('/')?;
        let (address, prefix_bits): (IpAddr, _) =
            (address.parse().ok()?, prefix_bits.parse().ok()?);
        let all_bits = if address.is_ipv4() { 32 } else { 128 };
        (prefix_bits <= all_bits && address == address.to_canonical()).then_some(Self {
            address,
            prefix_bits,
        })
    }

    /// Whether it has this address. No range has both IPv4 and IPv6 addresses.
    #[must_use]
    pub const fn contains(self, address: IpAddr) -> bool {
        let common_bits = match (self.address, address.to_canonical()) {
            (IpAddr::V4(own), IpAddr::V4(other)) => {
                (own.to_bits() ^ other.to_bits()).leading_zeros()
            }
            (IpAddr::V6(own), IpAddr::V6(other)) => {
                (own.to_bits() ^ other.to_bits()).leading_zeros()
            }
            _ => return false,
        };
        common_bits >= self.prefix_bits
    }
}

#[cfg(test)]
mod tests {
    use super::AddressRange;

    #[test]
    fn a_range_has_the_addresses_of_its_family_with_its_prefix() {
        for (range, address, expected) in [
            ("10.0.0.9/24", "10.0.0.255", Some(true)),
            ("10.0.0.9/24", "10.0.1.0", Some(false)),
            ("10.0.0.1/32", "::ffff:10.0.0.1", Some(true)),
            ("0.0.0.0/0", "255.0.0.1", Some(true)),
            ("::/0", "10.0.0.1", Some(false)),
            ("2001:db8::/32", "2001:db8:ffff::1", Some(true)),
            ("2001:db8::/32", "2001:db9::", Some(false)),
            ("10.0.0.1/33", "10.0.0.1", None),
            ("::1/129", "::1", None),
            ("::ffff:10.0.0.0/104", "10.0.0.1", None),
        ] {
            let found = AddressRange::parse(range).map(|it| it.contains(address.parse().unwrap()));
            assert_eq!(found, expected, "{address} in {range}");
        }
    }
}
