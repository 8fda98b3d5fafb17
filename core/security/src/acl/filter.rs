//! Which ACLs a request lists or deletes: Kafka's `AclBindingFilter`.

use chronik_model::rights::ResourceType;

use super::{
    Acl, AclFields, InvalidAcl, Pattern, WILDCARD, operation_of, pattern_of, permission_of,
    resource_of,
};

/// In each numbered field: any value.
const ANY: i8 = 1;
/// As the pattern type: all ACLs that apply to a resource of this name.
const MATCH: i8 = 2;

/// Selects ACLs by their fields. Strings are compared exactly, so `*` finds only ACLs that have `*`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AclFilter(AclFields<Option<String>>);

impl AclFilter {
    /// Checks the numbers.
    ///
    /// # Errors
    /// The first one that Kafka does not have.
    pub fn new(fields: AclFields<Option<&str>>) -> Result<Self, InvalidAcl> {
        if fields.resource != ANY {
            resource_of(fields.resource)?;
        }
        if !matches!(fields.pattern, ANY | MATCH) {
            pattern_of(fields.pattern)?;
        }
        if fields.operation != ANY {
            operation_of(fields.operation)?;
        }
        if fields.permission != ANY {
            permission_of(fields.permission)?;
        }
        Ok(Self(AclFields {
            resource: fields.resource,
            name: fields.name.map(str::to_owned),
            pattern: fields.pattern,
            principal: fields.principal.map(str::to_owned),
            host: fields.host.map(str::to_owned),
            operation: fields.operation,
            permission: fields.permission,
        }))
    }

    /// The fields that it was made of.
    #[must_use]
    pub const fn fields(&self) -> &AclFields<Option<String>> {
        &self.0
    }

    pub(super) fn takes(&self, resource: ResourceType) -> bool {
        [ANY, resource as i8].contains(&self.0.resource)
    }

    pub(super) fn matches(&self, acl: &Acl) -> bool {
        let (wanted, found) = (&self.0, acl.fields());
        let is = |wanted: &Option<String>, found| wanted.as_deref().is_none_or(|it| it == found);
        let is_named = match (&wanted.name, wanted.pattern, acl.pattern) {
            (Some(name), MATCH, Pattern::Literal) => [name, WILDCARD].contains(&found.name),
            (Some(name), MATCH, Pattern::Prefixed) => name.starts_with(found.name),
            (name, pattern, _) => {
                is(name, found.name) && [ANY, MATCH, found.pattern].contains(&pattern)
            }
        };
        is_named
            && self.takes(acl.resource)
            && is(&wanted.principal, found.principal)
            && is(&wanted.host, found.host)
            && [ANY, found.operation].contains(&wanted.operation)
            && [ANY, found.permission].contains(&wanted.permission)
    }
}
