//! PLAIN and SCRAM, as a client speaks them. This shares no code with the brokers.
//!
//! Brokers only ever see a salted password, so a hash of the password stands for it. PBKDF2 would take longer than a run.

use base64::Engine;
use base64::prelude::BASE64_STANDARD as BASE64;
use bytes::Bytes;
use chronik_model::ErrorCode;
use chronik_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest, StrBytes};
use ring::{digest, hmac};

use crate::actor::BrokerId;
use crate::client::script::{Call, Client, Failure};
use crate::history::{Password, User};

/// Chooses the user's mechanism on a new connection.
pub(super) async fn shake_hands(client: &mut Client, broker: BrokerId, user: User) -> Option<()> {
    let mechanism = StrBytes::from_static_str(match user {
        User::Ann => "SCRAM-SHA-256",
        User::Bob => "SCRAM-SHA-512",
        User::Pat => "PLAIN",
    });
    let request = SaslHandshakeRequest::default().with_mechanism(mechanism);
    let call = Call::broker(broker).version(1);
    client.ask(&call, &request).await.ok().map(drop)
}

/// Logs in after [`shake_hands`].
pub(super) async fn prove(
    client: &mut Client,
    broker: BrokerId,
    user: User,
    password: Password,
) -> Result<(), Failure> {
    if user == User::Pat {
        let message = format!("\0{user}\0{password}");
        return say(client, broker, message).await.map(drop);
    }
    let first = format!("n={user},r={}", client.dice.id());
    let challenge = say(client, broker, format!("n,,{first}")).await?;
    let unproved = format!("c=biws,{}", challenge.split(',').next().unwrap_or_default());
    let signed = format!("{first},{challenge},{unproved}");
    let (proof, signature) = sign(user, password, signed.as_bytes());
    let last = say(client, broker, format!("{unproved},p={proof}")).await?;
    if last != format!("v={signature}") {
        client.complain(format!("the login of {user} ends with {last:?}"));
    }
    Ok(())
}

/// Kafka's number for the mechanism of a user of SCRAM.
pub(super) const fn mechanism(user: User) -> i8 {
    if matches!(user, User::Ann) { 1 } else { 2 }
}

pub(super) fn salted(user: User, password: Password) -> Bytes {
    let algorithm = algorithm(user).digest_algorithm();
    Bytes::copy_from_slice(digest::digest(algorithm, password.to_string().as_bytes()).as_ref())
}

async fn say(client: &mut Client, broker: BrokerId, message: String) -> Result<String, Failure> {
    let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
    let call = Call::broker(broker).refusals(&[ErrorCode::SaslAuthenticationFailed]);
    let response = client.ask(&call.versions(0, 2), &request).await?;
    Ok(String::from_utf8_lossy(&response.auth_bytes).into_owned())
}

/// The client's proof and the server's signature, as RFC 5802 has them.
fn sign(user: User, password: Password, signed: &[u8]) -> (String, String) {
    let (algorithm, salted) = (algorithm(user), salted(user, password));
    let mac = |key: &[u8], text: &[u8]| hmac::sign(&hmac::Key::new(algorithm, key), text);
    let client_key = mac(&salted, b"Client Key");
    let stored_key = digest::digest(algorithm.digest_algorithm(), client_key.as_ref());
    let signature = mac(stored_key.as_ref(), signed);
    let pairs = client_key.as_ref().iter().zip(signature.as_ref());
    let proof: Vec<u8> = pairs.map(|(key, mask)| key ^ mask).collect();
    let of_server = mac(mac(&salted, b"Server Key").as_ref(), signed);
    (BASE64.encode(proof), BASE64.encode(of_server))
}

fn algorithm(user: User) -> hmac::Algorithm {
    if user == User::Ann {
        hmac::HMAC_SHA256
    } else {
        hmac::HMAC_SHA512
    }
}
