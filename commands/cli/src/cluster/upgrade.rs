//! `cluster upgrade`: shows the versions of the nodes, and raises `chronik.version`.

use chronik_client::{
    Client, ClientError, ClientResult, Connection, OrRefused, Retry, Target, calls, plain,
};
use chronik_model::{Level, NodeId};
use chronik_status::ClusterStatus;
use clap::Args;
use serde_json::json;

use crate::output::Output;

/// Arguments of `cluster upgrade`.
#[derive(Debug, Clone, Copy, Args)]
pub struct UpgradeArgs {
    /// Raise chronik.version to the newest feature version, once every node knows it. No node can go back afterwards.
    #[arg(long)]
    pub finalize: bool,
    /// Check whether the feature version could be raised, and change nothing.
    #[arg(long, requires = "finalize")]
    pub dry_run: bool,
}

pub(crate) fn run(args: UpgradeArgs, client: &mut Client) -> ClientResult<Output> {
    let (node, status, before) = survey(client)?;
    let builds = status.builds();
    let newest = builds
        .iter()
        .map(|it| it.highest_level)
        .fold(before, u8::max);
    if args.finalize && newest > before {
        raise(client, node, Level(newest), args.dry_run)?;
    }
    let is_raised = args.finalize && !args.dry_run && newest > before;
    let result = json!({
        "level": if is_raised { newest } else { before },
        "newest_level": newest,
        "raised": is_raised,
        "builds": builds,
        "dormant_settings": status.dormant_settings,
    });
    let mut lines = vec![format!(
        "{}.",
        plain(&status.versions().unwrap_or_default())
    )];
    for setting in &status.dormant_settings {
        lines.push(format!(
            "The stored setting {} takes effect at feature version {newest}.",
            plain(setting)
        ));
    }
    let outcome = if newest == before {
        "That is the newest feature version that these nodes know.".to_owned()
    } else if is_raised {
        format!("Raised to {newest}. Earlier versions refuse the data directories from now on.")
    } else if args.dry_run {
        format!("It can be raised to {newest}. Nothing was changed.")
    } else {
        format!(
            "Every node can still go back. When all know feature version {newest}, finish with `cluster upgrade --finalize`."
        )
    };
    lines.push(outcome);
    Ok(Output::new(result, lines))
}

/// The first node that runs the newest version, its status, and the level. An earlier version knows no settings of the next
/// level, and refuses it without naming the nodes that lack it. So it is taken only if no such node answers.
fn survey(client: &mut Client) -> ClientResult<(NodeId, ClusterStatus, u8)> {
    let (mut earlier, mut failure) = (None, None);
    for (node, address) in client.brokers()? {
        let connection = Connection::open(&address, client.login(), client.timeout());
        match connection
            .and_then(|mut it| chronik_client::ask_status(&mut it, &address, client.timeout()))
        {
            Ok(Some(status)) if let Some(level) = status.level => {
                let own = status.own_report().map(|it| it.highest_level);
                if own >= status.builds().iter().map(|it| it.highest_level).max() {
                    return Ok((node, status, level));
                }
                earlier = Some((node, status, level));
            }
            Ok(_) => {}
            Err(error) => failure = Some(error),
        }
    }
    earlier.ok_or_else(|| failure.unwrap_or_else(|| {
        ClientError::Usage("no node knows chronik.version: restart the nodes one at a time with the new version of Chronik first".to_owned())
    }))
}

/// Asks again while the controller changes: a raise may be repeated.
fn raise(client: &mut Client, node: NodeId, level: Level, dry_run: bool) -> ClientResult<()> {
    let timeout_ms = client.broker_timeout_ms();
    let call = calls::update_feature(Level::FEATURE, level.0.into(), false, dry_run, timeout_ms);
    Retry::within(client.timeout()).run(ClientError::is_transient, |_| {
        let answer = client.call(Target::Broker(node), &call)?;
        answer.or_refused("finish the upgrade")
    })
}
