//! The forms in which tools write a member's own key and certificate. Go reads all of them.

use super::case::{Case, Role};
use super::draft::{Draft, Key, der, pem, sequence};
use super::quirks::Dice;
use raftwire::tls::{Certificate, Tls};

/// The numbers of one key of each type: RSA, P-384, Ed25519, P-256 and P-521.
const NUMBERS: [u8; 5] = [0, 1, 2, 11, 12];
const LABELS: [&str; 5] = [
    "PRIVATE KEY",
    "RSA PRIVATE KEY",
    "EC PRIVATE KEY",
    "ECDSA PRIVATE KEY",
    "ED25519 PRIVATE KEY",
];
/// The attribute with a key usage, which Windows adds to PKCS #8.
const ATTRIBUTES: &[u8] = &[0xa0, 13, 0x30, 11, 6, 3, 0x55, 0x1d, 15, 0x31, 4, 3, 2, 0, 0x10];
const ENCRYPTED: &str = "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n\
    DEK-Info: AES-128-CBC,00000000000000000000000000000000\n\nAAAA\n-----END RSA PRIVATE KEY-----\n";

/// The certificate of the member, and the contents of its two files.
pub(super) struct OwnFiles {
    pub(super) draft: Draft,
    pub(super) certificate: String,
    pub(super) key: String,
}

impl OwnFiles {
    /// Returns the usual form for the key with this number.
    pub(super) fn new(number: u8) -> Self {
        let draft = Draft::leaf("member", number);
        let (certificate, key) =
            (pem("CERTIFICATE", &draft.sign()), draft.key.pair.serialize_pem());
        Self { draft, certificate, key }
    }

    pub(super) fn random(dice: &mut Dice) -> Self {
        let usual = Self::new(dice.pick(&NUMBERS));
        let (label, (encoding, bytes)) =
            (dice.pick(&LABELS), dice.pick(&encodings(usual.draft.key)));
        dice.story.push(format!("own key {:?} in {encoding} as {label}", usual.draft.serial));
        let key = dice.pick(&layouts(&pem(label, &bytes), &usual.certificate));
        let certificate = dice.pick(&layouts(&usual.certificate, ENCRYPTED));
        Self { certificate, key, ..usual }
    }
}

fn fields(der: &[u8]) -> Vec<Vec<u8>> {
    yasna::parse_der(der, |reader| reader.collect_sequence_of(|it| it.read_der())).unwrap()
}

fn octets(der: &[u8]) -> Vec<u8> {
    yasna::parse_der(der, |reader| reader.read_bytes()).unwrap()
}

/// Returns the name and the bytes of each encoding of a key.
fn encodings(key: &Key) -> Vec<(&'static str, Vec<u8>)> {
    let outer = fields(&key.pair.serialize_der());
    let (algorithm, inner, public) = (&outer[1], octets(&outer[2]), key.pair.public_key_raw());
    let pkcs8 = |version, inner: &[u8], rest: &[u8]| {
        sequence(&[&[2, 1, version], algorithm, &der(4, &[inner]), rest])
    };
    let mut all = vec![
        ("PKCS #8", pkcs8(0, &inner, &[])),
        ("PKCS #8 with attributes", pkcs8(0, &inner, ATTRIBUTES)),
    ];
    match &fields(algorithm)[..] {
        [_] => all.push(("PKCS #8 in version 2", pkcs8(1, &inner, &der(0x81, &[&[0], public])))),
        [_, null] if null[0] == 5 => all.push(("PKCS #1", inner)),
        [.., curve] => {
            let (secret, curve) = (octets(&fields(&inner)[1]), der(0xa0, &[curve]));
            let sec1 = |zero: &[u8], curve: &[u8], point: &[u8]| {
                sequence(&[&[2, 1, 1], &der(4, &[zero, &secret]), curve, point])
            };
            let [point, compressed] = [
                der(3, &[&[0], public]),
                der(3, &[&[0, 2 + public.last().unwrap() % 2], &public[1..=public.len() / 2]]),
            ]
            .map(|it| der(0xa1, &[&it]));
            all.extend([
                ("SEC 1", sec1(&[], &curve, &point)),
                ("SEC 1 without the point", sec1(&[], &curve, &[])),
                ("SEC 1 with a compressed point", sec1(&[], &curve, &compressed)),
                ("SEC 1 with a leading zero", sec1(&[0], &curve, &point)),
                ("PKCS #8 without the point", pkcs8(0, &sec1(&[], &[], &[]), &[])),
                ("PKCS #8 with the curve twice", pkcs8(0, &sec1(&[], &curve, &point), &[])),
            ]);
        }
        [] => unreachable!(),
    }
    all
}

/// Returns files with this block of PEM. Some also have the `other` block.
fn layouts(block: &str, other: &str) -> [String; 9] {
    let unix = block.replace('\r', "");
    [
        block.to_owned(),
        unix.trim_end().to_owned(),
        format!("Bag Attributes\n    localKeyID: 01 00\nKey Attributes: <No Attributes>\n{block}"),
        format!("{}{block}", pem("EC PARAMETERS", &[6, 5, 0x2b, 0x81, 4, 0, 34])),
        format!("{other}{block}"),
        format!("{block}{other}"),
        format!("{block}-----BEGIN CERTIFICATE-----\nMII\n"),
        unix.replacen("-----\n", "-----\nComment: ours\n\n", 1),
        unix.replace('\n', " \t\n"),
    ]
}

fn case(own: OwnFiles) -> Case {
    let app = Draft::leaf("app", 5);
    Case { own, ..Case::new(Role::Client, &[&app], &[&app]) }
}

#[tokio::test]
async fn reads_each_encoding_of_a_key_under_each_label() {
    for number in NUMBERS {
        let keys = encodings(OwnFiles::new(number).draft.key);
        for (label, (encoding, bytes)) in
            LABELS.iter().flat_map(|it| [it].into_iter().cycle().zip(&keys))
        {
            let own = OwnFiles { key: pem(label, bytes), ..OwnFiles::new(number) };
            let verdict = case(own).verdict().await;
            assert_eq!(verdict, Ok("app".to_owned()), "key {number} in {encoding} as {label}");
        }
    }
}

#[tokio::test]
async fn finds_the_key_and_the_certificate_among_other_text() {
    let (usual, folder) = (OwnFiles::new(11), tempfile::tempdir().unwrap());
    let keys = layouts(&usual.key, &usual.certificate);
    for (key, certificate) in keys.into_iter().zip(layouts(&usual.certificate, ENCRYPTED)) {
        let case = case(OwnFiles { key, certificate, ..OwnFiles::new(11) });
        assert_eq!(case.verdict().await, Ok("app".to_owned()), "{}", case.own.certificate);
        let path = case.write(folder.path()).certificate.certificate;
        assert_eq!(Certificate::read_all(&path).unwrap().len(), 1);
    }
}

#[test]
fn says_why_a_key_cannot_be_used() {
    let folder = tempfile::tempdir().unwrap();
    let bytes = OwnFiles::new(11).draft.key.pair.serialize_der();
    for (key, expected) in [
        (ENCRYPTED.to_owned(), "no unencrypted private key"),
        (pem("ENCRYPTED PRIVATE KEY", &[0x30, 0]), "no unencrypted private key"),
        (pem("PUBLIC KEY", &bytes), "no private key"),
        (pem("OPENSSH PRIVATE KEY", b"openssh-key-v1"), "PKCS #1, PKCS #8 or SEC 1"),
        (pem("PRIVATE KEY", &bytes[..40]), "PKCS #1, PKCS #8 or SEC 1"),
        (OwnFiles::new(10).key.replace("PRIVATE", "RSA PRIVATE"), "not the key of its certificate"),
    ] {
        let config = case(OwnFiles { key, ..OwnFiles::new(11) }).write(folder.path());
        let error = Tls::new(config).unwrap_err().to_string();
        assert!(error.contains(expected), "{expected}: {error}");
    }
}
