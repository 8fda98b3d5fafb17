//! Which tasks a node runs: a copier for each mirror, and on one node the mirror coordinators.

use std::collections::BTreeMap;

use chronik_executor::Task;
use chronik_messages::ClusterView;

use crate::document::Source;
use crate::runtime::Handle;
use crate::{coordinator, copier, own};

/// What runs for one mirror.
struct Running {
    version: i64,
    /// A mirror that was deleted and made anew between two views differs in these.
    identity: (Source, i64),
    _copier: Task<()>,
    coordinator: Option<Task<()>>,
}

/// Follows the metadata for ever.
pub(crate) async fn run(handle: Handle) {
    let mut all = BTreeMap::new();
    let mut view = handle.view();
    loop {
        let mut before = std::mem::take(&mut all);
        for (name, mirror) in view.image.mirrors().filter(|_| view.is_current) {
            let name = name.to_string();
            let known: Option<Running> = before.remove(&name);
            let running = match known {
                Some(known) if known.version == mirror.version => Some(known),
                known => renewed(&handle, &view, &name, known),
            };
            let Some(mut running) = running else { continue };
            let begin = || handle.spawn(coordinator::run(handle.clone(), name.clone()));
            let kept = running.coordinator.take();
            running.coordinator = has_coordinators(&view).then(|| kept.unwrap_or_else(begin));
            all.insert(name, running);
        }
        drop(before);
        view = handle.next_view(&view).await;
    }
}

fn renewed(
    handle: &Handle,
    view: &ClusterView,
    name: &str,
    known: Option<Running>,
) -> Option<Running> {
    let (version, document) = own::document(view, name)?;
    let identity = (document.source.clone(), document.created_ms);
    if let Some(known) = known.filter(|known| known.identity == identity) {
        return Some(Running { version, ..known });
    }
    Some(Running {
        version,
        identity,
        _copier: handle.spawn(copier::run(handle.clone(), name.to_owned(), document)),
        coordinator: None,
    })
}

/// The controller's node has them. Where that is no live broker, and so no client, the first live broker has.
fn has_coordinators(view: &ClusterView) -> bool {
    let live = || view.image.live_brokers().map(|it| it.node_id);
    let controller = live().find(|it| Some(*it) == view.controller);
    controller.or_else(|| live().min()) == Some(view.node_id)
}
