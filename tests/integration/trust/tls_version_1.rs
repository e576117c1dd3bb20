//! Certificates in version 1 of X.509 pass the same checks as others.

use super::case::{Case, Role};
use super::draft::{BASIC, Draft, FUTURE, KEYS, PAST, list};
use super::examples::three;
use raftwire::tls::{AllowedNames, TlsVersion};

#[tokio::test]
async fn a_client_passes_all_checks_or_is_refused() {
    let [root, middle, _] = three();
    let (no_ca, forger) = (Draft::leaf("no CA", 7).without(BASIC).by(&root), Draft::ca("root", 6));
    let named =
        |name| Draft { version: 1, extensions: Vec::new(), ..Draft::leaf(name, 5) }.by(&root);
    let client = || named("client");
    for version in [TlsVersion::V1_2, TlsVersion::V1_3] {
        let case = |chain: &[&Draft]| Case {
            version,
            list: Some(list(&root, &[&[66]], 2, true)),
            allowed: AllowedNames::Common(vec!["client".into()]),
            ..Case::new(Role::Peer, chain, &[&root])
        };
        let mut renamed = case(&[&named("cliens")]);
        let at = renamed.chain[0].windows(6).position(|it| it == b"cliens").unwrap();
        renamed.chain[0][at + 5] = b't';
        // Version 1 has no host names, and its common name does not count as one.
        let hosts = AllowedNames::Hosts(vec!["client".into()]);
        let cases = [
            (case(&[&client()]), "accepted client"),
            (case(&[&client().by(&middle), &middle]), "accepted client"),
            (case(&[&client().by(&middle)]), "UnknownIssuer"),
            (case(&[&client().by(&no_ca), &no_ca]), "invalid peer certificate"),
            (case(&[&client().by(&forger)]), "BadSignature"),
            (renamed, "BadSignature"),
            (Case { key: &KEYS[8], ..case(&[&client()]) }, "BadSignature"),
            (case(&[&Draft { dates: [PAST; 2], ..client() }]), "expired"),
            (case(&[&Draft { dates: [FUTURE; 2], ..client() }]), "not valid yet"),
            (case(&[&Draft { serial: vec![66], ..client() }]), "Revoked"),
            (case(&[&named("b")]), "none of the allowed"),
            (Case { allowed: hosts, ..case(&[&client()]) }, "none of the allowed"),
        ];
        for (number, (case, expected)) in cases.iter().enumerate() {
            let verdict = case.verdict().await;
            let found = verdict.map_or_else(|reason| reason, |name| format!("accepted {name}"));
            assert!(found.contains(expected), "{version:?}, case {number}: {found}");
        }
    }
}
