//! Reads the options and the keys for JSON Web Tokens.

use crate::config::parsers::duration;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED,
    ECDSA_P384_SHA384_FIXED_SIGNING, ED25519, EcdsaKeyPair, Ed25519KeyPair, ParsedPublicKey,
    RSA_PKCS1_2048_8192_SHA256, VerificationAlgorithm,
};
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, EncodingKey, crypto};
use std::collections::BTreeMap;
use std::error::Error;
use std::path::Path;
use std::time::Duration;
use std::{fmt, fs};

/// How long a token is valid, unless the option `ttl` is set.
const TTL: Duration = Duration::from_secs(300);

const METHODS: &str =
    "RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, EdDSA, HS256, HS384 or HS512";

type KeyResult<T> = Result<T, Box<dyn Error>>;

/// How the member signs and verifies tokens.
pub(crate) struct Jwt {
    pub(crate) algorithm: Algorithm,
    /// Without it, the member only verifies tokens that others have signed.
    pub(crate) signing: Option<EncodingKey>,
    pub(crate) verifying: DecodingKey,
    pub(crate) ttl: Duration,
    options: BTreeMap<String, String>,
}

impl Jwt {
    /// Reads the keys that options such as `pub-key=FILE` name.
    pub(super) fn load<'a>(texts: impl Iterator<Item = &'a str>) -> Result<Self, String> {
        let mut options = BTreeMap::new();
        for text in texts {
            let (name, value) = text.split_once('=').ok_or("each option must be NAME=VALUE")?;
            if options.insert(name.trim().to_owned(), value.trim().to_owned()).is_some() {
                return Err(format!("the option {} stands twice", word(name)));
            }
        }
        let option = |name: &str| options.get(name).filter(|value| !value.is_empty());
        let algorithm: Algorithm =
            option("sign-method").and_then(|method| method.parse().ok()).ok_or_else(|| {
                let given = option("sign-method").map_or_else(|| "missing".into(), |it| word(it));
                format!("sign-method is {given}. It must be {METHODS}")
            })?;
        let ttl = option("ttl").map_or(Ok(TTL), |text| {
            duration(text)
                .map_err(|_| format!("ttl is {}. Write a duration such as 5m", word(text)))
        })?;

        let signing = read_key("priv-key", option("priv-key"), algorithm, signing_key)?;
        // One secret signs and verifies with HMAC, so etcd ignores a public key.
        let public = option("pub-key").filter(|_| algorithm.family() != AlgorithmFamily::Hmac);
        let verifying = match (read_key("pub-key", public, algorithm, verifying_key)?, &signing) {
            (Some(verifying), _) => verifying,
            (None, Some(signing)) => Jwk::from_encoding_key(signing, algorithm)
                .and_then(|public| DecodingKey::from_jwk(&public))
                .map_err(|error| format!("cannot get the public key from priv-key: {error}"))?,
            (None, None) => return Err("priv-key or pub-key is missing".to_owned()),
        };
        if let Some(signing) = &signing {
            let signature = crypto::sign(b"probe", signing, algorithm)
                .map_err(|error| format!("priv-key cannot sign with {algorithm:?} ({error}). It must be a private key, for RSA of 2048 bits or more"))?;
            if !crypto::verify(&signature, b"probe", &verifying, algorithm).unwrap_or(false) {
                return Err("pub-key does not belong to priv-key".to_owned());
            }
        }
        Ok(Self { algorithm, signing, verifying, ttl, options })
    }

    pub(super) fn unknown_options(&self) -> impl Iterator<Item = &String> {
        self.options
            .keys()
            .filter(|name| !["sign-method", "priv-key", "pub-key", "ttl"].contains(&name.as_str()))
    }
}

/// Returns the name or the value of an option, unless it may be a part of a key.
pub(super) fn word(text: &str) -> String {
    let is_name =
        text.len() <= 16 && text.bytes().all(|it| matches!(it, b'a'..=b'z' | b'-' | b'_'));
    if is_name || text.len() <= 6 { format!("{text:?}") } else { "(hidden)".to_owned() }
}

fn read_key<K>(
    option: &str,
    file: Option<&String>,
    algorithm: Algorithm,
    parse: fn(&[u8], Algorithm) -> KeyResult<K>,
) -> Result<Option<K>, String> {
    // A fuzzer must not read the files that its input names.
    let Some(file) = file.filter(|_| !cfg!(fuzzing)) else { return Ok(None) };
    let bytes = fs::read(file).map_err(|error| {
        // A secret for HMAC can look like any word. A file in a folder that exists is no secret.
        let is_path =
            Path::new(file).parent().is_some_and(|it| it.parent().is_some() && it.is_dir());
        let name = if is_path { file } else { "the file" };
        format!(
            "cannot read {name}, which {option} names: {error}. It takes a path, not the key itself"
        )
    })?;
    let key = parse(&bytes, algorithm);
    key.map(Some).map_err(|error| format!("{file} has no key for {algorithm:?} ({error}). Check its type and curve, and remove any passphrase"))
}

fn signing_key(file: &[u8], algorithm: Algorithm) -> KeyResult<EncodingKey> {
    Ok(match algorithm.family() {
        AlgorithmFamily::Hmac => EncodingKey::from_secret(file)?,
        AlgorithmFamily::Rsa => {
            let key = private_key(file)?;
            EncodingKey::from_rsa_pem(labelled("PRIVATE KEY", &key).as_bytes()).or_else(|_| {
                EncodingKey::from_rsa_pem(labelled("RSA PRIVATE KEY", &key).as_bytes())
            })?
        }
        AlgorithmFamily::Ed => {
            // jsonwebtoken cannot use a key that comes with its public half.
            let key = Ed25519KeyPair::from_pkcs8_maybe_unchecked(&private_key(file)?)?;
            EncodingKey::from_ed_der(key.to_pkcs8v1()?.as_ref())
        }
        AlgorithmFamily::Ec => {
            // `openssl ecparam` writes a key in SEC 1, and jsonwebtoken reads only PKCS #8.
            let curve = match algorithm {
                Algorithm::ES256 => &ECDSA_P256_SHA256_FIXED_SIGNING,
                _ => &ECDSA_P384_SHA384_FIXED_SIGNING,
            };
            let key =
                EcdsaKeyPair::from_private_key_der(curve, &private_key(file)?)?.to_pkcs8v1()?;
            EncodingKey::from_ec_der(key.as_ref())
        }
    })
}

fn private_key(file: &[u8]) -> KeyResult<Vec<u8>> {
    block(file, &["PRIVATE KEY"])
}

/// Reads a public key, or the key of a certificate.
fn verifying_key(file: &[u8], algorithm: Algorithm) -> KeyResult<DecodingKey> {
    let der = block(file, &["PUBLIC KEY", "CERTIFICATE"])?;
    // Under this label, jsonwebtoken finds the key of a certificate too.
    let pem = labelled("PUBLIC KEY", &der);
    let (key, kind): (_, &dyn VerificationAlgorithm) = match algorithm {
        Algorithm::ES256 => (DecodingKey::from_ec_pem(pem.as_bytes())?, &ECDSA_P256_SHA256_FIXED),
        Algorithm::ES384 => (DecodingKey::from_ec_pem(pem.as_bytes())?, &ECDSA_P384_SHA384_FIXED),
        Algorithm::EdDSA => (DecodingKey::from_ed_pem(pem.as_bytes())?, &ED25519),
        _ => {
            // PKCS #1 does not name its algorithm.
            let key = DecodingKey::from_rsa_pem(pem.as_bytes());
            (key.unwrap_or_else(|_| DecodingKey::from_rsa_der(&der)), &RSA_PKCS1_2048_8192_SHA256)
        }
    };
    // jsonwebtoken takes any bytes, and the member would then refuse each token.
    ParsedPublicKey::new(kind, key.try_get_as_bytes()?)?;
    Ok(key)
}

/// Returns the first block of a PEM file whose label has one of these endings. Parameters may come before a key.
///
/// Without such a block, returns the first one. etcd always reads that one, and ignores its label.
fn block(file: &[u8], endings: &[&str]) -> KeyResult<Vec<u8>> {
    let blocks = pem::parse_many(file)?;
    let named = blocks.iter().find(|block| endings.iter().any(|it| block.tag().ends_with(it)));
    Ok(named.or_else(|| blocks.first()).ok_or("it is not in PEM")?.contents().to_vec())
}

/// Returns a key in PEM. Go tries each encoding under any label, but jsonwebtoken believes the label.
fn labelled(label: &str, key: &[u8]) -> String {
    pem::encode(&pem::Pem::new(label, key))
}

impl PartialEq for Jwt {
    fn eq(&self, other: &Self) -> bool {
        self.options == other.options
    }
}

impl Eq for Jwt {}

/// Leaves out the keys.
impl fmt::Debug for Jwt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.options.fmt(f)
    }
}
