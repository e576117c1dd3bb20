//! Writes certificates and lists of revoked ones field by field. rcgen writes only correct ones.

use rcgen::{KeyPair, PublicKeyData, SigningKey};
use std::sync::LazyLock;

// The last numbers of the extensions below 2.5.29.
pub(super) const KEY_ID: u8 = 14;
pub(super) const KEY_USAGE: u8 = 15;
pub(super) const ALT_NAMES: u8 = 17;
pub(super) const BASIC: u8 = 19;
pub(super) const NAME_CONSTRAINTS: u8 = 30;
pub(super) const POLICIES: u8 = 32;
pub(super) const POLICY_MAPPINGS: u8 = 33;
pub(super) const ISSUER_KEY_ID: u8 = 35;
pub(super) const POLICY_CONSTRAINTS: u8 = 36;
pub(super) const PURPOSES: u8 = 37;
pub(super) const INHIBIT_ANY_POLICY: u8 = 54;

pub(super) const TRUE: &[u8] = &[1, 1, 0xff];
pub(super) const UTF8: u8 = 12;
pub(super) const PAST: &str = "20200101000000Z";
pub(super) const FUTURE: &str = "40000101000000Z";

/// A key, and the algorithm of its signatures.
pub(super) struct Key {
    pub(super) pair: KeyPair,
    algorithm: Vec<u8>,
}

/// The first four keys and the last one are of different types.
pub(super) static KEYS: LazyLock<Vec<Key>> = LazyLock::new(|| {
    let ecdsa = |hash| sequence(&[&der(6, &[&[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, hash]])]);
    let rsa = der(6, &[&[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 11]]);
    let mut kinds = vec![
        (&rcgen::PKCS_RSA_SHA256, sequence(&[&rsa, &[5, 0]])),
        (&rcgen::PKCS_ECDSA_P384_SHA384, ecdsa(3)),
        (&rcgen::PKCS_ED25519, sequence(&[&[6, 3, 0x2b, 0x65, 0x70]])),
    ];
    kinds.resize(12, (&rcgen::PKCS_ECDSA_P256_SHA256, ecdsa(2)));
    kinds.push((&rcgen::PKCS_ECDSA_P521_SHA512, ecdsa(4)));
    let key = |(kind, algorithm)| Key { pair: KeyPair::generate_for(kind).unwrap(), algorithm };
    kinds.into_iter().map(key).collect()
});

pub(super) fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let contents = parts.concat();
    let head = match u16::try_from(contents.len()).unwrap().to_be_bytes() {
        [0, low @ ..=0x7f] => vec![tag, low],
        [0, low] => vec![tag, 0x81, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [head, contents].concat()
}

pub(super) fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    der(0x30, parts)
}

/// Returns a distinguished name with these common names.
pub(super) fn name(tag: u8, texts: &[&[u8]]) -> Vec<u8> {
    let set = |text: &&[u8]| der(0x31, &[&sequence(&[&[6, 3, 0x55, 4, 3], &der(tag, &[text])])]);
    sequence(&[&texts.iter().flat_map(set).collect::<Vec<_>>()])
}

pub(super) fn extension(id: &[u8], is_critical: bool, value: &[u8]) -> Vec<u8> {
    sequence(&[&der(6, &[id]), if is_critical { TRUE } else { &[] }, &der(4, &[value])])
}

/// Returns an extended key usage. 1 is for servers, and 2 for clients.
pub(super) fn purpose(number: u8) -> Vec<u8> {
    der(6, &[&[0x2b, 6, 1, 5, 5, 7, 3, number]])
}

fn time(text: &str) -> Vec<u8> {
    der(if text.len() == PAST.len() { 0x18 } else { 0x17 }, &[text.as_bytes()])
}

fn signed(body: &[u8], algorithm: &[u8], signer: &Key) -> Vec<u8> {
    sequence(&[body, algorithm, &der(3, &[&[0], &signer.pair.sign(body).unwrap()])])
}

/// The fields of a certificate.
#[derive(Clone)]
pub(super) struct Draft {
    pub(super) version: u8,
    pub(super) serial: Vec<u8>,
    pub(super) issuer: Vec<u8>,
    pub(super) signer: &'static Key,
    pub(super) dates: [&'static str; 2],
    pub(super) subject: Vec<u8>,
    pub(super) key: &'static Key,
    /// Replaces the public key.
    pub(super) key_info: Option<Vec<u8>>,
    /// Replaces the algorithm that the certificate names.
    pub(super) algorithm: Option<Vec<u8>>,
    /// Each extension, after its last number.
    pub(super) extensions: Vec<(u8, Vec<u8>)>,
    /// Flips these bits in this byte before the signature is made. The place wraps around.
    pub(super) flip: Option<(usize, u8)>,
}

impl Draft {
    /// Returns a certificate for 127.0.0.1 that is signed by its own key. `number` is its serial number and its key.
    pub(super) fn leaf(text: &str, number: u8) -> Self {
        let (subject, key) = (name(UTF8, &[text.as_bytes()]), &KEYS[usize::from(number)]);
        let draft = Self {
            version: 3,
            serial: vec![number],
            issuer: subject.clone(),
            signer: key,
            dates: [PAST, FUTURE],
            subject,
            key,
            key_info: None,
            algorithm: None,
            extensions: Vec::new(),
            flip: None,
        };
        let address = sequence(&[&[0x87, 4, 127, 0, 0, 1]]);
        draft.with(BASIC, &sequence(&[])).with(ALT_NAMES, &address)
    }

    pub(super) fn ca(text: &str, number: u8) -> Self {
        Self::leaf(text, number).with(BASIC, &sequence(&[TRUE])).without(ALT_NAMES)
    }

    pub(super) fn by(self, issuer: &Self) -> Self {
        Self { issuer: issuer.subject.clone(), signer: issuer.key, ..self }
    }

    pub(super) fn with(mut self, id: u8, value: &[u8]) -> Self {
        self.set(id, false, value);
        self
    }

    pub(super) fn without(mut self, id: u8) -> Self {
        self.extensions.retain(|it| it.0 != id);
        self
    }

    pub(super) fn set(&mut self, id: u8, is_critical: bool, value: &[u8]) {
        self.extensions.retain(|it| it.0 != id);
        self.extensions.push((id, extension(&[0x55, 0x1d, id], is_critical, value)));
    }

    pub(super) fn sign(&self) -> Vec<u8> {
        let version = der(0xa0, &[&[2, 1, self.version - 1]]);
        let algorithm = self.algorithm.as_ref().unwrap_or(&self.signer.algorithm);
        let extensions: Vec<_> = self.extensions.iter().map(|it| &it.1[..]).collect();
        let wrapped = der(0xa3, &[&sequence(&extensions)]);
        let mut body = sequence(&[
            if self.version == 1 { &[] } else { &version },
            &der(2, &[&self.serial]),
            algorithm,
            &self.issuer,
            &sequence(&[&time(self.dates[0]), &time(self.dates[1])]),
            &self.subject,
            &self.key_info.clone().unwrap_or_else(|| self.key.pair.subject_public_key_info()),
            if extensions.is_empty() { &[] } else { &wrapped },
        ]);
        if let Some((at, bits)) = self.flip {
            let at = at % body.len();
            body[at] ^= bits;
        }
        signed(&body, algorithm, self.signer)
    }
}

/// Returns a list of revoked certificates in DER. Version 1 has no extensions.
pub(super) fn list(issuer: &Draft, serials: &[&[u8]], version: u8, has_number: bool) -> Vec<u8> {
    let entry = |serial: &&[u8]| sequence(&[&der(2, &[serial]), &time(PAST)]);
    let entries = sequence(&[&serials.iter().flat_map(entry).collect::<Vec<_>>()]);
    let number = der(0xa0, &[&sequence(&[&extension(&[0x55, 0x1d, 20], false, &[2, 1, 1])])]);
    let body = sequence(&[
        if version == 1 { &[] } else { &[2, 1, 1] },
        &issuer.key.algorithm,
        &issuer.subject,
        &time(PAST),
        if serials.is_empty() { &[] } else { &entries },
        if version == 2 && has_number { &number } else { &[] },
    ]);
    signed(&body, &issuer.key.algorithm, issuer.key)
}

pub(super) fn pem(label: &str, der: &[u8]) -> String {
    pem::encode(&pem::Pem::new(label, der))
}
