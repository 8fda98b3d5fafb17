use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use chronik_client::{Api, Client};
use chronik_model::ErrorCode;
use chronik_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use chronik_protocol::messages::api_versions_response::ApiVersion;
use chronik_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use chronik_protocol::messages::{
    AlterUserScramCredentialsRequest as Alter, AlterUserScramCredentialsResponse,
    ApiVersionsRequest, ApiVersionsResponse, Decodable,
    DescribeUserScramCredentialsRequest as Describe, DescribeUserScramCredentialsResponse,
    Encodable, HeaderVersion, RequestHeader, encode_response,
};

/// Reads the next request, which is an `A`, and answers it.
fn serve<A: Api<Response: Encodable> + Decodable>(
    socket: &mut TcpStream,
    answer: &A::Response,
) -> A {
    let mut length = [0; 4];
    socket.read_exact(&mut length).unwrap();
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    socket.read_exact(&mut frame).unwrap();
    let (mut frame, version) = (Bytes::from(frame), A::VERSIONS.max);
    let header = RequestHeader::decode(&mut frame, A::header_version(version)).unwrap();
    assert_eq!(header.request_api_key, A::KEY);
    let header_version = A::Response::header_version(version);
    let answer = encode_response(header_version, header.correlation_id, version, answer);
    socket.write_all(&answer.unwrap()).unwrap();
    A::decode(&mut frame, version).unwrap()
}

#[test]
fn a_delete_goes_on_to_the_second_mechanism_after_a_lost_answer() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string().parse().unwrap();
    let broker = thread::spawn(move || {
        let socket = &mut listener.accept().unwrap().0;
        let keys = [Describe::KEY, Alter::KEY].map(|it| ApiVersion::default().with_api_key(it));
        let versions = ApiVersionsResponse::default().with_api_keys(keys.into());
        serve::<ApiVersionsRequest>(socket, &versions);
        let both = [1, 2].map(|it| CredentialInfo::default().with_mechanism(it));
        let ann = DescribeUserScramCredentialsResult::default()
            .with_user(super::text("ann"))
            .with_credential_infos(both.into());
        let users = DescribeUserScramCredentialsResponse::default().with_results(vec![ann]);
        serve::<Describe>(socket, &users);
        // The first deletion takes effect, but its controller steps down before it can say so.
        let codes = [
            ErrorCode::NotController,
            ErrorCode::ResourceNotFound,
            ErrorCode::None,
        ];
        codes.map(|code| {
            let result = AlterUserScramCredentialsResult::default()
                .with_user(super::text("ann"))
                .with_error_code(code.code());
            let answer = AlterUserScramCredentialsResponse::default().with_results(vec![result]);
            serve::<Alter>(socket, &answer).deletions[0].mechanism
        })
    });
    let mut client = Client::for_brokers(vec![address], Duration::from_secs(30));
    super::delete(&mut client, "ann").unwrap();
    drop(client);
    assert_eq!(broker.join().unwrap(), [1, 1, 2]);
}
