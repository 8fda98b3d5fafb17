//! One sentence for each thing that the warden, guests and the restorer do and see.

use super::telling::records;
use super::{Clock, Names};
use crate::history::{AccessFact, Asked, RestoreFact};

pub(super) fn fact(fact: &AccessFact) -> String {
    match fact {
        AccessFact::Sets(setting, Some(value)) => format!("sets {setting:?} to {value}"),
        AccessFact::Sets(setting, None) => format!("removes {setting:?}"),
        AccessFact::HasSet(setting) => format!("has changed {setting:?}"),
        AccessFact::Login {
            asked,
            password,
            is_admitted,
        } => {
            let end = if *is_admitted { "let in" } else { "refused" };
            format!("is {end} with {password} {}", who(asked))
        }
        AccessFact::Intruded { is_served: true } => "is served without a login".to_owned(),
        AccessFact::Intruded { is_served: false } => "is not served without a login".to_owned(),
        AccessFact::Judged {
            asked,
            operation,
            topic,
            is_allowed,
        } => {
            let may = if *is_allowed { "may" } else { "may not" };
            format!("{may} {operation:?} {topic} {}", who(asked))
        }
        AccessFact::Used(usage) => format!(
            "is to wait {} ms after a {:?} of {} bytes {}",
            usage.delay_ms,
            usage.flow,
            usage.bytes,
            who(&usage.asked)
        ),
    }
}

pub(super) fn restore(names: &Names, fact: &RestoreFact) -> String {
    match fact {
        RestoreFact::Begins {
            place,
            start,
            records: all,
        } => {
            let place = names.place(*place);
            format!("restores {place} from offset {start}: {}", records(all))
        }
        RestoreFact::Reached { end, .. } => format!("has restored up to {end}"),
        RestoreFact::Probed { is_served: true } => "can read the closed topic".to_owned(),
        RestoreFact::Probed { is_served: false } => "can not read the closed topic".to_owned(),
        RestoreFact::Opens => "opens the restored topic".to_owned(),
        RestoreFact::GivesUp => "gives the restored topic up".to_owned(),
        RestoreFact::ReadBack(read) => format!(
            "reads {}, which is {} to {}: {}",
            names.place(read.place),
            read.start,
            read.end,
            records(&read.records)
        ),
    }
}

fn who(Asked { user, broker, at }: &Asked) -> String {
    format!("as {user} (broker {}, asked at{})", broker.0, Clock(*at))
}
