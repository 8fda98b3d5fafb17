//! Questions to the indexes of partitions.

use chronik_client::InFlight;
use chronik_model::{NodeId, TopicName};
use chronik_protocol::ApiKey;
use chronik_protocol::own::OwnRequest;
use chronik_search::index::{Answer, Candidates, Question};

use super::ClusterLogs;

type Request = OwnRequest<{ ApiKey::Search.code() }>;

/// A node has room for 64 questions of all its clients.
const QUESTIONS: InFlight = InFlight {
    requests: 48,
    ..InFlight::READS
};

impl ClusterLogs<'_> {
    /// An answer for each question. Nothing is repeated: the read that follows finds out what is wrong with a leader.
    pub(super) fn ask_indexes(
        &mut self,
        questions: &[(&TopicName, &Question)],
    ) -> Vec<Option<Candidates>> {
        let leaders = questions
            .iter()
            .enumerate()
            .filter_map(|(at, (topic, question))| {
                Some((
                    self.asked_node(topic, question.partition().partition)
                        .ok()?,
                    at,
                ))
            });
        let mut leaders = Vec::from_iter(leaders);
        leaders.sort_unstable();
        // Most topics have no index, and one partition tells that.
        let (mut firsts, mut others) = (Vec::new(), Vec::new());
        for of_node in leaders.chunk_by(|a, b| a.0 == b.0) {
            let has_index = |it: &(NodeId, usize)| !self.is_unindexed(it.0, questions[it.1].0);
            let Some((node, _)) = of_node.iter().copied().find(has_index) else {
                continue;
            };
            // A call that the node does not know would end the connection.
            let request: Request = OwnRequest(Default::default());
            match self.client.serves(self.route.target(node), &request) {
                Ok(true) => {}
                Ok(false) => (self.unindexed)
                    .extend(of_node.iter().map(|it| (node, questions[it.1].0.clone()))),
                Err(_) => continue,
            }
            for same in of_node.chunk_by(|a, b| questions[a.1].0 == questions[b.1].0) {
                firsts.extend(same.first().copied());
                others.extend(same.iter().skip(1).copied());
            }
        }
        let (mut found, mut failed) = (vec![None; questions.len()], Vec::new());
        for mut asked in [firsts, others] {
            asked.retain(|it| {
                !self.is_unindexed(it.0, questions[it.1].0) && !failed.contains(&it.0)
            });
            for group in self.route.groups(asked) {
                failed.extend(self.ask_group(&group, questions, &mut found));
                failed.dedup();
            }
        }
        found
    }

    /// Asks some of the questions, each of its leader. Returns the leaders that have not answered.
    fn ask_group(
        &mut self,
        asked: &[(NodeId, usize)],
        questions: &[(&TopicName, &Question)],
        found: &mut [Option<Candidates>],
    ) -> Vec<NodeId> {
        let calls = asked.iter().map(|&(node, at)| {
            let request: Request = OwnRequest(questions[at].1.encode().into());
            (self.route.target(node), request)
        });
        let responses = self.client.call_all(&Vec::from_iter(calls), QUESTIONS);
        let mut failed = Vec::new();
        for (&(node, at), response) in asked.iter().zip(responses) {
            match response.map(|it| Answer::decode(&it.0)) {
                Ok(Answer::Candidates(candidates)) => found[at] = Some(candidates),
                Ok(Answer::Later) => {}
                Ok(Answer::NoIndex | Answer::Setting(_)) => {
                    self.unindexed.insert((node, questions[at].0.clone()));
                }
                Err(_) => failed.push(node),
            }
        }
        failed
    }

    fn is_unindexed(&self, node: NodeId, topic: &TopicName) -> bool {
        self.unindexed.contains(&(node, topic.clone()))
    }
}
