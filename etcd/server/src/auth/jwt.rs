//! Signs and verifies JSON Web Tokens with etcd's claims.

use crate::config::values::auth::Jwt;
use crate::error::Error;
use crate::state::User;
use jsonwebtoken::{Header, Validation, get_current_timestamp as now};
use serde::Deserialize;
use serde_json::json;

/// What a token with a valid signature says.
#[derive(Debug)]
pub(super) struct Verified {
    user: User,
    /// The second from which the token is invalid.
    expiry: u64,
}

/// Go reads each number as a float, so a token of another issuer may have `7.0`.
#[derive(Deserialize)]
struct Claims {
    username: String,
    revision: f64,
    exp: Option<f64>,
}

impl Verified {
    #[expect(clippy::cast_possible_truncation, reason = "Go drops the fraction too")]
    pub(super) fn new(jwt: &Jwt, token: &[u8]) -> Option<Self> {
        let mut validation = Validation::new(jwt.algorithm);
        validation.required_spec_claims.clear();
        (validation.leeway, validation.validate_nbf, validation.validate_aud) = (0, true, false);
        let claims = jsonwebtoken::decode(token, &jwt.verifying, &validation).ok()?.claims;
        let Claims { username, revision, exp } = claims;
        let user = User { name: username.into(), auth_revision: revision as u64 };
        Some(Self { user, expiry: exp.map_or(u64::MAX, |second| second as u64) })
    }

    /// Returns the user, unless the token has expired.
    pub(super) fn user(&self) -> Option<User> {
        (now() < self.expiry).then(|| self.user.clone())
    }
}

pub(super) fn sign(jwt: &Jwt, name: &str, revision: u64) -> Result<String, Error> {
    let key = jwt.signing.as_ref().ok_or(Error::VerifyOnly)?;
    let expiry = now().saturating_add(jwt.ttl.as_secs());
    let claims = json!({ "username": name, "revision": revision, "exp": expiry });
    jsonwebtoken::encode(&Header::new(jwt.algorithm), &claims, key)
        .map_err(|error| Error::Crypto { cause: error.to_string() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Settings;
    use crate::config::values::auth::TokenKind;
    use rcgen::KeyPair;
    use std::path::Path;
    use std::sync::Arc;

    fn load(dir: &Path, options: &str) -> Result<Arc<Jwt>, String> {
        let flag = format!("--auth-token=jwt,{}", options.replace("DIR", dir.to_str().unwrap()));
        let settings = Settings::parse(["etcd".into(), flag.into()].into_iter());
        match settings.map_err(|error| error.to_string())?.values.service.auth.tokens {
            TokenKind::Jwt(jwt) => Ok(jwt),
            TokenKind::Simple => panic!("{options}"),
        }
    }

    fn user(jwt: &Jwt, token: &str) -> Option<User> {
        Verified::new(jwt, token.as_bytes())?.user()
    }

    #[test]
    fn the_label_of_a_key_does_not_decide_its_encoding() {
        const LABELS: [&str; 6] = [
            "PRIVATE KEY",
            "RSA PRIVATE KEY",
            "EC PRIVATE KEY",
            "PUBLIC KEY",
            "RSA PUBLIC KEY",
            "KEY",
        ];
        let dir = tempfile::tempdir().unwrap();
        let write = |name, label: &str, der: &[u8]| {
            std::fs::write(dir.path().join(name), pem::encode(&pem::Pem::new(label, der))).unwrap();
        };
        for (method, kind) in [
            ("RS256", &rcgen::PKCS_RSA_SHA256),
            ("ES256", &rcgen::PKCS_ECDSA_P256_SHA256),
            ("EdDSA", &rcgen::PKCS_ED25519),
        ] {
            let key = KeyPair::generate_for(kind).unwrap();
            let public = pem::parse(key.public_key_pem()).unwrap().into_contents();
            let certificate = rcgen::CertificateParams::default().self_signed(&key).unwrap();
            let mut encodings = vec![
                (key.serialized_der(), &public[..]),
                (key.serialized_der(), &certificate.der()[..]),
            ];
            if method == "RS256" {
                // PKCS #8 and a public key with its algorithm are headers before PKCS #1.
                encodings.push((&key.serialized_der()[26..], &public[24..]));
            }
            for (private, public) in encodings {
                for label in LABELS {
                    write("key", label, private);
                    write("public", label, public);
                    let options =
                        format!("sign-method={method},priv-key=DIR/key,pub-key=DIR/public");
                    let keys = load(dir.path(), &options).unwrap();
                    assert!(user(&keys, &sign(&keys, "ann", 7).unwrap()).is_some(), "{label}");
                    // A private key verifies nothing, whatever its label says.
                    let wrong = load(dir.path(), &format!("sign-method={method},pub-key=DIR/key"));
                    assert!(wrong.unwrap_err().contains("has no key for"), "{method} {label}");
                }
            }
        }
    }

    #[test]
    fn a_private_key_signs_and_a_public_key_or_a_certificate_verifies() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name, text: String| std::fs::write(dir.path().join(name), text).unwrap();
        let load = |options: &str| load(dir.path(), options);
        for (method, kind) in [
            ("ES256", &rcgen::PKCS_ECDSA_P256_SHA256),
            ("ES384", &rcgen::PKCS_ECDSA_P384_SHA384),
            ("EdDSA", &rcgen::PKCS_ED25519),
            ("PS256", &rcgen::PKCS_RSA_SHA256),
        ] {
            let [key, other] = [(); 2].map(|()| KeyPair::generate_for(kind).unwrap());
            write("key", key.serialize_pem().replace('\n', "\r\n"));
            write("public", key.public_key_pem());
            write(
                "certificate",
                rcgen::CertificateParams::default().self_signed(&key).unwrap().pem(),
            );
            write("other", other.public_key_pem());
            let signer = load(&format!("sign-method={method}, priv-key=DIR/key,")).unwrap();
            let token = sign(&signer, "ann", 7).unwrap();
            let ann = Some(User { name: "ann".into(), auth_revision: 7 });
            assert_eq!(user(&signer, &token), ann);
            for (file, expected) in [("public", &ann), ("certificate", &ann), ("other", &None)] {
                let verifier = load(&format!("sign-method={method},pub-key=DIR/{file}")).unwrap();
                assert_eq!(user(&verifier, &token), *expected, "{method} {file}");
                assert_eq!(sign(&verifier, "ann", 7), Err(Error::VerifyOnly));
            }
            let both = format!("sign-method={method},priv-key=DIR/key,pub-key=DIR/other");
            assert!(load(&both).unwrap_err().contains("does not belong"));
        }
        // A public key is no secret, so it must not verify an HMAC.
        let token =
            sign(&load("sign-method=HS256,priv-key=DIR/public").unwrap(), "root", 7).unwrap();
        assert_eq!(user(&load("sign-method=PS256,pub-key=DIR/public").unwrap(), &token), None);
        let expired = load("sign-method=HS256,priv-key=DIR/key,ttl=0s").unwrap();
        assert_eq!(user(&expired, &sign(&expired, "ann", 7).unwrap()), None);
        let mistyped = format!(
            "--auth-token=jwt,sign-method=HS256,tll=1h,priv-key={}/key",
            dir.path().display()
        );
        let settings = Settings::parse(["etcd".into(), mistyped.into()].into_iter()).unwrap();
        assert!(settings.all_warnings().concat().contains("tll"));
        for (options, reason) in [
            ("sign-method=none", "It must be"),
            ("sign-method=RS256", "is missing"),
            ("sign-method=RS256,priv-key=DIR/missing", "cannot read"),
            ("sign-method=ES256,priv-key=DIR/key", "has no key for ES256"),
            ("ttl=1m,ttl=2m", "stands twice"),
        ] {
            assert!(load(options).unwrap_err().contains(reason), "{options}");
        }
    }
}
