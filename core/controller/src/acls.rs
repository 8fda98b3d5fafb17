//! CreateAcls and DeleteAcls (KIP-140, KIP-801), and the bytes of ACLs.
//!
//! The node that a client asks has checked the fields and the client's rights. An ACL has no id: it is its own identity.

use std::collections::BTreeSet;

use chronik_model::IntoBTree;
use chronik_model::codec::{Decode, Encode, Input};
use chronik_model::fields;
use chronik_security::acl::{Acl, AclFields, AclFilter};

use crate::codec::DecodeError;
use crate::codec::metadata::{self, Reader, Writer};
use crate::controller::Outcome;
use crate::image::MetadataImage;
use crate::record::MetadataRecord;
use crate::request::ControllerReply;

/// ACLs that one request creates or deletes at most, as in Kafka.
const MAX_CHANGED: usize = 10_000;
/// ACLs in one reply. Several filters may find the same one.
const MAX_LISTED: usize = 50_000;

/// A change of the ACLs. All of it happens, or nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AlterAcls {
    /// The reply has one list: those that were not there before.
    Create(Vec<Acl>),
    /// The reply has a list for each filter: those that it has found.
    Delete(Vec<AclFilter>),
}

pub(crate) fn alter(image: &MetadataImage, request: &AlterAcls) -> Outcome {
    let (lists, record): (Vec<Vec<Acl>>, fn(_) -> _) = match request {
        AlterAcls::Create(acls) => {
            let new: BTreeSet<&Acl> = acls
                .iter()
                .filter(|it| !image.acls.contains(it))
                .into_btree();
            let new = new.into_iter().cloned().collect();
            (vec![new], MetadataRecord::AclCreated)
        }
        AlterAcls::Delete(filters) => {
            let mut room = MAX_LISTED + 1;
            let found = filters.iter().map(|filter| {
                let found: Vec<Acl> = image.acls.matching(filter).take(room).cloned().collect();
                room -= found.len();
                found
            });
            (found.collect(), MetadataRecord::AclDeleted)
        }
    };
    let changed: BTreeSet<&Acl> = lists.iter().flatten().into_btree();
    if changed.len() > MAX_CHANGED || lists.iter().map(Vec::len).sum::<usize>() > MAX_LISTED {
        return Outcome::unchanged(ControllerReply::TooLarge);
    }
    Outcome {
        records: changed.into_iter().cloned().map(record).collect(),
        reply: ControllerReply::Acls(lists),
    }
}

fields! { metadata:
    enum AlterAcls { 0 => Create(acls), 1 => Delete(filters) }
    struct AclFields<&'a str> { resource, name, pattern, principal, host, operation, permission }
    struct AclFields<Option<&'a str>> { resource, name, pattern, principal, host, operation, permission }
    struct AclFields<Option<String>> { resource, name, pattern, principal, host, operation, permission }
}

impl Encode<Writer<'_>> for Acl {
    fn write(&self, out: &mut Writer<'_>) {
        self.fields().write(out);
    }
}

impl Decode<Reader<'_>> for Acl {
    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Self::new(input.read()?).or(Err(DecodeError::Invalid("ACL")))
    }
}

impl Encode<Writer<'_>> for AclFilter {
    fn write(&self, out: &mut Writer<'_>) {
        self.fields().write(out);
    }
}

impl Decode<Reader<'_>> for AclFilter {
    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Self::new(input.read()?).or(Err(DecodeError::Invalid("filter of ACLs")))
    }
}
