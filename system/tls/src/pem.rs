//! Keys and certificates as text. In a property the lines may have become one.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::PrivateKeyDer;

use super::TlsError;
use super::store::{Contents, Key};

pub(super) const BEGIN: &str = "-----BEGIN ";

pub(super) fn read(text: &str) -> Result<Contents, TlsError> {
    let mut contents = Contents::default();
    for block in text.split(BEGIN).skip(1) {
        let parts = block.split_once("-----");
        let parts = parts.and_then(|(label, rest)| Some((label, rest.split_once("-----END ")?.0)));
        let (label, body) = parts.ok_or("it is cut off: a BEGIN line has no END line")?;
        if body.contains("Proc-Type:") {
            return Err("its key is encrypted in OpenSSL's old way: convert it with `openssl pkcs8 -topk8 -v2 aes256`".into());
        }
        // Environment variables often have the two characters in place of a line break.
        let body: String = body.replace("\\n", "").split_whitespace().collect();
        let der = STANDARD.decode(body).ok();
        let der = der.ok_or("it is damaged: a block is not Base64")?;
        let plain = |key: PrivateKeyDer<'static>| Key::Plain(key);
        match label {
            "CERTIFICATE" | "X509 CERTIFICATE" => {
                contents.trusted.push(der.clone());
                contents.certificates.push(der);
            }
            "PRIVATE KEY" => contents.keys.push(plain(PrivateKeyDer::Pkcs8(der.into()))),
            "RSA PRIVATE KEY" => contents.keys.push(plain(PrivateKeyDer::Pkcs1(der.into()))),
            "EC PRIVATE KEY" => contents.keys.push(plain(PrivateKeyDer::Sec1(der.into()))),
            "ENCRYPTED PRIVATE KEY" => contents.keys.push(Key::Encrypted(der)),
            _ => {}
        }
    }
    Ok(contents)
}
