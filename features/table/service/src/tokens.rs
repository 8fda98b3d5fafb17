//! OAuth's client credentials at the catalog port, which is how engines send a password.
//!
//! Any node must take a token, and a changed password must end it. So a token is the password, [sealed](Inside::seal), and
//! each request has that checked like the password of any client.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chronik_client::now_ms;
use chronik_http::{Inside, Problem, Response, decoded};
use serde_json::{Value, json};

/// No JSON Web Token begins so.
const PREFIX: &str = "chronik~";
const LIFETIME_S: i64 = 3_600;
/// Java renews a token with the second.
const GRANTS: [&str; 2] = [
    "client_credentials",
    "urn:ietf:params:oauth:grant-type:token-exchange",
];

/// The header `Authorization` as the node takes it: with the password in place of a valid token of this port.
pub(crate) fn unwrapped(inside: &Inside, header: &str) -> String {
    let token = value_of(header, "bearer").and_then(|it| it.strip_prefix(PREFIX));
    match token.and_then(|it| inside.unseal(it, now_ms())) {
        Some((user, password)) => basic(&user, &password),
        None => header.to_owned(),
    }
}

/// The answer to a request with this form and header. `check` tells what is wrong with a value of `Authorization`.
pub(crate) fn answer(
    inside: &Inside,
    form: &str,
    header: Option<&str>,
    check: &dyn Fn(&str) -> Result<(), Problem>,
) -> Response {
    let field = |name: &str| {
        let mut pairs = form.split('&').filter_map(|it| it.split_once('='));
        pairs.find(|it| it.0 == name).map(|it| of_form(it.1))
    };
    if !field("grant_type").is_some_and(|it| GRANTS.contains(&it.as_str())) {
        let why = "send grant_type=client_credentials";
        return refusal(400, "unsupported_grant_type", why);
    }
    let of_password = |(user, password): &(String, String)| {
        check(&basic(user, password))?;
        let token = inside.seal(user, password, now_ms() + LIFETIME_S * 1_000);
        let token = token.ok_or_else(|| Problem::new(503, "this node has no metadata yet"))?;
        Ok::<_, Problem>(
            json!({"access_token": format!("{PREFIX}{token}"), "expires_in": LIFETIME_S}),
        )
    };
    // A token of this port gets no successor, or it would have no end. Java then sends the password again.
    let foreign = header.and_then(|it| value_of(it, "bearer"));
    let foreign = foreign.filter(|it| !it.starts_with(PREFIX));
    let in_form = field("client_id").zip(field("client_secret"));
    let issued = match (in_form, header.and_then(password_in), foreign) {
        (Some(sent), _, _) => of_password(&sent),
        // RFC 6749, section 2.3.1, has both encoded as in a form. Java does not encode them.
        (None, Some(sent), _) => {
            let meant = (of_form(&sent.0), of_form(&sent.1));
            of_password(&sent).or_else(|it| match it.status == 401 && meant != sent {
                true => of_password(&meant),
                false => Err(it),
            })
        }
        (None, None, Some(token)) => {
            check(&format!("Bearer {token}")).map(|()| json!({"access_token": token}))
        }
        (None, None, None) => Err(Problem::new(
            401,
            "send the user as client_id, and the password as client_secret",
        )),
    };
    match issued {
        Ok(mut body) => {
            body["token_type"] = "bearer".into();
            body["issued_token_type"] = "urn:ietf:params:oauth:token-type:access_token".into();
            response(200, &body)
        }
        Err(it) if it.status == 401 => refusal(401, "invalid_client", &it.detail),
        Err(it) => crate::catalog::refusal(&it),
    }
}

/// What follows the scheme in a value of `Authorization`, if it has this one.
fn value_of<'a>(header: &'a str, scheme: &str) -> Option<&'a str> {
    let (own, value) = header.split_once(' ')?;
    own.eq_ignore_ascii_case(scheme).then_some(value.trim())
}

fn password_in(header: &str) -> Option<(String, String)> {
    let text = String::from_utf8(STANDARD.decode(value_of(header, "basic")?).ok()?).ok()?;
    let (user, password) = text.split_once(':')?;
    Some((user.to_owned(), password.to_owned()))
}

fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
}

fn of_form(text: &str) -> String {
    decoded(&text.replace('+', " "))
}

fn refusal(status: u16, error: &str, why: &str) -> Response {
    response(status, &json!({"error": error, "error_description": why}))
}

fn response(status: u16, body: &Value) -> Response {
    crate::catalog::response(status, body).with("cache-control", "no-store")
}
