//! Settings for ZooKeeper. Nothing in them says whether they are for one broker or for several, each of which would take
//! records for itself.

use chronik_model::config::{
    STANDALONE_KEY, ZOOKEEPER_ADVICE, ZOOKEEPER_CONNECT, ZOOKEEPER_IS_IGNORED,
};

use super::settings::Settings;

/// For a server whose settings list no nodes.
pub(super) fn warning(settings: &Settings) -> Option<String> {
    settings.text(ZOOKEEPER_CONNECT)?;
    Some(match settings.is_on(STANDALONE_KEY) {
        true => ZOOKEEPER_IS_IGNORED.to_owned(),
        false => format!("{ZOOKEEPER_IS_IGNORED}. {ZOOKEEPER_ADVICE}"),
    })
}

/// Why such a server must not begin a data directory.
pub(super) fn refusal(settings: &Settings) -> Option<String> {
    let connect = settings.get(ZOOKEEPER_CONNECT);
    let connect = connect.filter(|it| !it.value.is_empty() && !settings.is_on(STANDALONE_KEY))?;
    Some(connect.problem(&format!(
        "ZooKeeper is not used here. If there are several brokers, each would become a cluster of its own, with a part of the records. {ZOOKEEPER_ADVICE}"
    )))
}

#[cfg(test)]
mod tests {
    use crate::ServerFlags;
    use crate::tests::loaded;

    #[test]
    fn a_first_start_is_refused_unless_one_server_is_meant() {
        let check = |lines: &str, is_refused: bool| {
            let text = format!("zookeeper.connect=zk:2181 {lines}").replace(' ', "\n");
            let config = loaded(Some(("f", &text)), &[], ServerFlags::default()).unwrap();
            let warnings = config.warnings.concat();
            assert!(warnings.contains("has no effect"), "{lines}");
            let has_advice = warnings.contains("controller.quorum.voters");
            assert_eq!(has_advice, is_refused, "{lines}");
            assert_eq!(config.first_start_refusal.is_some(), is_refused, "{lines}");
        };
        check("", true);
        check("broker.id=0 offsets.topic.replication.factor=1", true);
        check("broker.id=2 chronik.standalone.enable=true", false);
    }

    #[test]
    fn a_list_of_nodes_is_no_mistake() {
        let text = "zookeeper.connect=zk:2181\nbroker.id=2\ncontroller.quorum.voters=1@a:1,2@b:1\n\
            listeners=PLAINTEXT://b:2,CONTROLLER://b:1";
        let config = loaded(Some(("f", text)), &[], ServerFlags::default()).unwrap();
        assert_eq!(config.first_start_refusal, None);
        assert!(!config.warnings.concat().contains("zookeeper"));
    }
}
