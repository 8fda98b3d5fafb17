//! All ACLs of a cluster. A decision looks only at those of its resource and its principal.

use core::net::IpAddr;
use std::sync::Arc;

use chronik_model::rights::{AddressRange, ResourceType};
use imbl::OrdMap;

use super::{Acl, AclFilter, Pattern, RESOURCE_TYPES, WILDCARD};
use crate::authorizer::Subject;
use crate::groups::Groups;

/// All ACLs of a cluster, by resource and principal. A clone shares its structure.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Acls(OrdMap<(ResourceType, Pattern), ByName>);

type ByName = OrdMap<Arc<str>, OfResource>;

/// The ACLs of one resource pattern. Those of groups are apart, so that a client's groups cost nothing where there are none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct OfResource {
    users: ByPrincipal,
    groups: ByPrincipal,
}

/// By the name of the principal. Each list is sorted, and none is empty.
type ByPrincipal = OrdMap<Arc<str>, Vec<Arc<Entry>>>;

#[derive(Debug, PartialEq, Eq)]
struct Entry {
    acl: Acl,
    /// The host as connections name it: an IPv6 address has several spellings.
    host: String,
    /// If the host is one.
    range: Option<AddressRange>,
}

impl Entry {
    fn has_host(&self, host: &str) -> bool {
        let is_within = |range: AddressRange| host.parse().is_ok_and(|it| range.contains(it));
        [host, WILDCARD].contains(&&*self.host) || self.range.is_some_and(is_within)
    }
}

impl Acls {
    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether this very ACL is there.
    #[must_use]
    pub fn contains(&self, acl: &Acl) -> bool {
        let named = self.named(acl.resource, acl.pattern, &acl.name);
        let list = named.and_then(|named| named.like(acl).get(acl.principal().1));
        list.is_some_and(|list| place(list, acl).is_ok())
    }

    /// Adds an ACL, unless it is there.
    pub fn insert(&mut self, acl: &Acl) {
        let names = self.0.entry((acl.resource, acl.pattern)).or_default();
        let named = names.entry(acl.name.as_str().into()).or_default();
        let list = named
            .like_mut(acl)
            .entry(acl.principal().1.into())
            .or_default();
        if let Err(free) = place(list, acl) {
            let host = match acl.host.parse::<IpAddr>() {
                Ok(address) => address.to_canonical().to_string(),
                Err(_no_address) => acl.host.clone(),
            };
            let (acl, range) = (acl.clone(), AddressRange::parse(&host));
            list.insert(free, Arc::new(Entry { acl, host, range }));
        }
    }

    /// Takes an ACL away; `None` if it was not there.
    pub fn remove(&mut self, acl: &Acl) -> Option<()> {
        let (kind, principal) = ((acl.resource, acl.pattern), acl.principal().1);
        let names = self.0.get_mut(&kind)?;
        let named = names.get_mut(acl.name.as_str())?;
        let list = named.like_mut(acl).get_mut(principal)?;
        list.remove(place(list, acl).ok()?);
        // A resource that stays without ACLs would not count as one without any.
        if list.is_empty() {
            named.like_mut(acl).remove(principal);
        }
        if named.users.is_empty() && named.groups.is_empty() {
            names.remove(acl.name.as_str());
        }
        if names.is_empty() {
            self.0.remove(&kind);
        }
        Some(())
    }

    /// All of them. Those of one resource pattern follow each other.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> {
        let resources = self.0.values().flat_map(OrdMap::values);
        resources.flat_map(OfResource::all)
    }

    /// Those that a filter finds. Those of one resource pattern follow each other.
    pub fn matching<'a>(&'a self, filter: &'a AclFilter) -> impl Iterator<Item = &'a Acl> {
        let types = RESOURCE_TYPES.into_iter().filter(|it| filter.takes(*it));
        let resources = types.flat_map(|resource| match &filter.fields().name {
            Some(name) => self.of_resource(resource, name).collect::<Vec<_>>(),
            None => self.of_type(resource).collect(),
        });
        let all = resources.flat_map(OfResource::all);
        all.filter(|acl| filter.matches(acl))
    }

    /// The patterns that match a resource: its name, the wildcard, and its prefixes.
    pub(crate) fn of_resource<'a>(
        &'a self,
        resource: ResourceType,
        name: &str,
    ) -> impl Iterator<Item = &'a OfResource> {
        let literal = |name| self.named(resource, Pattern::Literal, name);
        let wildcard = literal(WILDCARD).filter(|_| name != WILDCARD);
        let literals = literal(name).into_iter().chain(wildcard);
        literals.chain(self.prefixes(resource, name))
    }

    /// All patterns of a type.
    pub(crate) fn of_type(&self, resource: ResourceType) -> impl Iterator<Item = &OfResource> {
        let patterns = [Pattern::Literal, Pattern::Prefixed].into_iter();
        let names = patterns.filter_map(move |pattern| self.0.get(&(resource, pattern)));
        names.flat_map(OrdMap::values)
    }

    pub(crate) fn named(
        &self,
        resource: ResourceType,
        pattern: Pattern,
        name: &str,
    ) -> Option<&OfResource> {
        self.0.get(&(resource, pattern))?.get(name)
    }

    /// The prefixed patterns that a name begins with, the longest first. The steps are no more than there are patterns,
    /// however long the name is.
    pub(crate) fn prefixes<'a>(
        &'a self,
        resource: ResourceType,
        mut name: &str,
    ) -> impl Iterator<Item = &'a OfResource> {
        let names = self.0.get(&(resource, Pattern::Prefixed));
        std::iter::from_fn(move || {
            loop {
                let (before, found) = names?.get_prev(name)?;
                if name.starts_with(&**before) {
                    let (last, _) = before.char_indices().next_back()?;
                    name = name.get(..last)?;
                    return Some(found);
                }
                // Every prefix that is left is one of both.
                let mut pairs = name.char_indices().zip(before.chars());
                let ((fork, _), _) = pairs.find(|((_, own), other)| own != other)?;
                name = name.get(..fork)?;
            }
        })
    }
}

impl OfResource {
    /// Those that apply to somebody.
    pub(crate) fn applying<'a>(&'a self, who: Subject<'_>) -> impl Iterator<Item = &'a Acl> {
        let principals = [
            (&*who.principal.kind, &*who.principal.name),
            ("User", WILDCARD),
        ];
        let own = principals.into_iter().flat_map(move |(kind, name)| {
            let entries = self.users.get(name).into_iter().flatten();
            entries.filter(move |entry| entry.acl.principal().0 == kind)
        });
        // An iterator of the map is too large to make for every decision.
        let has_any = !self.groups.is_empty() && *who.groups != Groups::None;
        let of_groups = has_any.then(|| self.of_groups(who.groups));
        let all = own.chain(of_groups.into_iter().flatten());
        all.filter(move |it| it.has_host(who.host))
            .map(|it| &it.acl)
    }

    /// Each one, with its host or the first address of its range.
    pub(crate) fn subjects(&self) -> impl Iterator<Item = (&Acl, &str)> {
        self.entries().map(|entry| {
            let host = entry.host.split_once('/').map_or(&*entry.host, |it| it.0);
            (&entry.acl, host)
        })
    }

    fn of_groups(&self, groups: &Groups) -> Vec<&Arc<Entry>> {
        let is_unknown = *groups == Groups::Unknown;
        let named = (self.groups.iter()).filter(|(name, _)| is_unknown || groups.contains(name));
        let entries = named.flat_map(|(_, entries)| entries);
        Vec::from_iter(entries.filter(|it| !(is_unknown && it.acl.is_allow())))
    }

    fn all(&self) -> impl Iterator<Item = &Acl> {
        self.entries().map(|entry| &entry.acl)
    }

    fn entries(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.users.values().chain(self.groups.values()).flatten()
    }

    fn like(&self, acl: &Acl) -> &ByPrincipal {
        match acl.is_of_group() {
            true => &self.groups,
            false => &self.users,
        }
    }

    fn like_mut(&mut self, acl: &Acl) -> &mut ByPrincipal {
        match acl.is_of_group() {
            true => &mut self.groups,
            false => &mut self.users,
        }
    }
}

fn place(list: &[Arc<Entry>], acl: &Acl) -> Result<usize, usize> {
    list.binary_search_by(|entry| entry.acl.cmp(acl))
}
