//! The few requests that the race sends itself: what it times is one request, without a client library between.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use chronik_model::batch::{BatchBuilder, BatchSpec};
use chronik_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use chronik_protocol::messages::metadata_request::MetadataRequestTopic;
use chronik_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use chronik_protocol::messages::{
    self, ApiVersionsRequest, ApiVersionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    Decodable, Encodable, MetadataRequest, MetadataResponse, ProduceRequest, ProduceResponse,
    StrBytes, TopicName,
};
use chronik_protocol::{ApiKey, RequestHeader};

/// For each step of a connection, and for the server.
const TIMEOUT_MS: i32 = 120_000;
const LONGEST_REPLY_BYTES: usize = 64 << 20;

/// One connection to a node.
#[derive(Debug)]
pub(crate) struct Connection(TcpStream);

impl Connection {
    pub(crate) fn open(address: SocketAddr) -> io::Result<Self> {
        let timeout = Duration::from_millis(TIMEOUT_MS.unsigned_abs().into());
        let stream = TcpStream::connect_timeout(&address, timeout)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        Ok(Self(stream))
    }

    /// Any answer will do.
    pub(crate) fn api_versions(&mut self) -> io::Result<ApiVersionsResponse> {
        self.call(ApiKey::ApiVersions, 0, &ApiVersionsRequest::default())
    }

    /// Fails with the error code, if there is one.
    pub(crate) fn create_topic(
        &mut self,
        name: &str,
        partitions: u32,
        replicas: u16,
        config: &[(&str, &str)],
    ) -> io::Result<()> {
        let entry = |(key, value): &(&str, &str)| {
            CreatableTopicConfig::default()
                .with_name(text(key))
                .with_value(Some(text(value)))
        };
        let mut topic = CreatableTopic::default().with_name(TopicName(text(name)));
        topic.num_partitions = partitions.cast_signed();
        topic.replication_factor = replicas.cast_signed();
        topic.configs = config.iter().map(entry).collect();
        let mut request = CreateTopicsRequest::default().with_topics(vec![topic]);
        request.timeout_ms = TIMEOUT_MS;
        let response: CreateTopicsResponse = self.call(ApiKey::CreateTopics, 2, &request)?;
        succeeded(response.topics.first().map(|it| it.error_code))
    }

    /// Asks for the brokers, and for a topic without creating it.
    pub(crate) fn metadata(&mut self, topic: Option<&str>) -> io::Result<MetadataResponse> {
        let named = |name| MetadataRequestTopic::default().with_name(Some(TopicName(text(name))));
        let mut request = MetadataRequest::default().with_allow_auto_topic_creation(false);
        request.topics = Some(topic.into_iter().map(named).collect());
        self.call(ApiKey::Metadata, 4, &request)
    }

    /// One record to partition 0 with acks=all. Fails with the error code, if there is one.
    pub(crate) fn produce(&mut self, name: &str) -> io::Result<()> {
        let mut batch = BatchBuilder::new(BatchSpec::default());
        batch
            .append(0, None, Some(b"first"), &[])
            .map_err(io::Error::other)?;
        let records = batch.finish().map_err(io::Error::other)?.into();
        let mut topic = TopicProduceData::default().with_name(TopicName(text(name)));
        topic.partition_data = vec![PartitionProduceData::default().with_records(Some(records))];
        let mut request = ProduceRequest::default().with_topic_data(vec![topic]);
        (request.acks, request.timeout_ms) = (-1, TIMEOUT_MS);
        let response: ProduceResponse = self.call(ApiKey::Produce, 3, &request)?;
        let mut parts = response
            .responses
            .iter()
            .flat_map(|it| &it.partition_responses);
        succeeded(parts.next().map(|it| it.error_code))
    }

    /// Sends any request, and waits for its answer.
    pub(crate) fn call<A: Decodable>(
        &mut self,
        key: ApiKey,
        version: i16,
        request: &impl Encodable,
    ) -> io::Result<A> {
        let header = RequestHeader {
            api_key: key.code(),
            api_version: version,
            correlation_id: 1,
            client_id: Some("chronik-race"),
        };
        let frame = messages::encode_request(&header, request).map_err(io::Error::other)?;
        self.0.write_all(&frame)?;
        let mut size = [0; 4];
        self.0.read_exact(&mut size)?;
        let mut reply = vec![0; LONGEST_REPLY_BYTES.min(u32::from_be_bytes(size) as usize)];
        self.0.read_exact(&mut reply)?;
        let decoded = messages::decode_response(&reply.into(), key.code(), version);
        Ok(decoded.map_err(io::Error::other)?.1)
    }
}

/// Fails with the error code, or without one.
pub(crate) fn succeeded(code: Option<i16>) -> io::Result<()> {
    match code {
        Some(0) => Ok(()),
        Some(code) => Err(io::Error::other(format!("error code {code}"))),
        None => Err(io::Error::other("an empty answer")),
    }
}

pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
