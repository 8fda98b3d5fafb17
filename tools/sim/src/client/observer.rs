//! Somebody outside of all groups who asks any broker what they have committed, and looks at them.

use chronik_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, ListGroupsRequest,
};

use super::group::{Member, group_name};
use super::script::Client;

pub(crate) async fn run(client: &mut Client, groups: &[u16]) {
    let turn = async |client: &mut Client| {
        let (group, here) = (client.dice.pick(groups), client.here());
        let member = Member::outside(group_name(group));
        match client.dice.between(0, 9) {
            0 => drop(client.exchange(&here, &ListGroupsRequest::default()).await),
            1 => {
                let request = DescribeGroupsRequest::default().with_groups(vec![member.group]);
                client.exchange(&here, &request).await?;
            }
            2 => {
                let request =
                    ConsumerGroupDescribeRequest::default().with_group_ids(vec![member.group]);
                client.exchange(&here, &request).await?;
            }
            _ => {
                let topics = client.terms.topics.of_group(group);
                let partitions = client.catalog().partitions(&topics);
                partitions.first()?;
                client.committed(&here, group, &member, &partitions).await?;
            }
        }
        Some(())
    };
    client.start_within(500, 2_000).await;
    client.take_turns(turn).await;
}
