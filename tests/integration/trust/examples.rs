//! The rules of trust, each with a small example. They hold for clients, peers and servers.

use super::case::{Case, Role};
use super::draft::{
    ALT_NAMES, BASIC, Draft, INHIBIT_ANY_POLICY, KEY_USAGE, NAME_CONSTRAINTS, PAST, POLICIES,
    POLICY_CONSTRAINTS, POLICY_MAPPINGS, PURPOSES, TRUE, der, list, pem, purpose, sequence,
};
use raftwire::tls::Tls;
use std::fs;

/// An empty `expected` means that the chain is accepted.
pub(super) async fn check(
    chain: &[&Draft],
    ca_file: &[&Draft],
    list: Option<Vec<u8>>,
    expected: &str,
) {
    for role in [Role::Client, Role::Peer, Role::Server] {
        let verdict =
            Case { list: list.clone(), ..Case::new(role, chain, ca_file) }.verdict().await;
        match &verdict {
            Ok(_) => assert_eq!("", expected, "{role:?} is accepted"),
            Err(reason) => assert!(!expected.is_empty() && reason.contains(expected), "{reason}"),
        }
    }
}

/// Returns a root, a CA below it, and a certificate of that CA.
pub(super) fn three() -> [Draft; 3] {
    let root = Draft::ca("root", 3);
    let middle = Draft::ca("middle", 4).by(&root);
    let leaf = Draft::leaf("app", 5).by(&middle);
    [root, middle, leaf]
}

#[tokio::test]
async fn an_entry_that_is_no_ca_stands_only_for_itself() {
    let [_, _, app] = three();
    check(&[&app], &[&app], None, "").await;
    let old = Draft { version: 1, extensions: Vec::new(), ..app.clone() };
    for app in [app.clone(), app.without(BASIC), old] {
        let forged = Draft::leaf("root", 6).by(&app);
        check(&[&forged], &[&app], None, "\"app\" is no CA").await;
        check(&[&forged, &app], &[&app], None, "\"app\" is no CA").await;
    }
    let pinned = Draft::leaf("app", 5);
    let copy = pinned.clone().with(BASIC, &sequence(&[TRUE]));
    check(&[&copy], &[&pinned], None, "invalid peer certificate").await;
    check(&[&Draft::leaf("root", 6).by(&copy), &copy], &[&pinned], None, "invalid peer").await;
}

#[tokio::test]
async fn each_issuer_keeps_its_limits_also_in_the_ca_file() {
    let [root, middle, leaf] = three();
    let other = Draft::ca("other", 6);
    check(&[&leaf, &middle], &[&other, &root], None, "").await;
    let elsewhere = sequence(&[&der(0xa0, &[&sequence(&[&[0x87, 8, 10, 0, 0, 0, 255, 0, 0, 0]])])]);
    let limited = |ca: &Draft| {
        [
            (Draft { dates: [PAST, PAST], ..ca.clone() }, "has expired at 2020"),
            (Draft { dates: ["39990101000000Z"; 2], ..ca.clone() }, "is not valid before 3999"),
            (ca.clone().with(KEY_USAGE, &[3, 2, 7, 0x80]), "keyCertSign"),
            (ca.clone().with(PURPOSES, &sequence(&[&purpose(3)])), "extended key usage"),
            (ca.clone().with(NAME_CONSTRAINTS, &elsewhere), "name constraints"),
        ]
    };
    for (root, expected) in limited(&root) {
        check(&[&leaf, &middle], &[&other, &root], None, expected).await;
    }
    for (middle, expected) in limited(&middle) {
        check(&[&leaf, &middle], &[&root], None, expected).await;
    }
    let short = root.with(BASIC, &sequence(&[TRUE, &[2, 1, 0]]));
    check(&[&leaf, &middle], &[&short], None, "allows only 0 CAs below it").await;
    check(&[&leaf.by(&short)], &[&short], None, "").await;
}

#[tokio::test]
async fn a_required_policy_may_be_any_policy_or_a_mapped_one() {
    let (one, two, any): (&[u8], &[u8], &[u8]) =
        (&[6, 2, 0x2a, 1], &[6, 2, 0x2a, 2], &[6, 4, 0x55, 0x1d, 32, 0]);
    let with = |it: &Draft, id: &[u8]| it.clone().with(POLICIES, &sequence(&[&sequence(&[id])]));
    let [root, middle, leaf] = three();
    let after = |count| middle.clone().with(POLICY_CONSTRAINTS, &sequence(&[&[0x80, 1, count]]));
    let maps = with(&after(0), one).with(POLICY_MAPPINGS, &sequence(&[&sequence(&[one, two])]));
    let inhibits = with(&after(0), one).with(INHIBIT_ANY_POLICY, &[2, 1, 0]);
    for (middle, leaf, expected) in [
        (with(&after(0), any), with(&leaf, one), ""),
        (with(&after(0), any), leaf.clone(), "policy"),
        (with(&after(0), one), with(&leaf, two), "policy"),
        (with(&after(0), one), with(&leaf, any), ""),
        (inhibits, with(&leaf, any), "policy"),
        (maps.clone(), with(&leaf, two), ""),
        (maps, with(&leaf, one), "policy"),
        (after(1), leaf.clone(), "policy"),
        (after(2), leaf.clone(), ""),
    ] {
        check(&[&leaf, &middle], &[&root], None, expected).await;
    }
}

/// OpenSSL writes `permitted;IP:127.0.0.1/255.0.0.0` as it is.
#[tokio::test]
async fn a_permitted_network_may_have_host_bits() {
    let [root, middle, leaf] = three();
    for (first, expected) in [(127, ""), (126, "name constraints")] {
        let [a, b] = [10, first].map(|it| sequence(&[&[0x87, 8, it, 0, 0, 1, 255, 0, 0, 0]]));
        let root = root.clone().with(NAME_CONSTRAINTS, &sequence(&[&der(0xa0, &[&a, &b])]));
        check(&[&leaf, &middle], &[&root], None, expected).await;
    }
}

#[tokio::test]
async fn a_ca_may_connect_with_its_own_certificate() {
    let [root, _, leaf] = three();
    let sub = leaf.by(&root).with(BASIC, &sequence(&[TRUE]));
    check(&[&sub], &[&root], None, "").await;
    check(&[&sub], &[&sub], Some(list(&root, &[&[66]], 2, true)), "").await;
    check(&[&sub], &[&sub], Some(list(&root, &[&sub.serial], 2, true)), "Revoked").await;
}

#[tokio::test]
async fn the_list_of_an_old_ca_spares_the_clients_of_a_new_one() {
    let (old, new) = (Draft::ca("root", 3), Draft::ca("root", 4));
    let list = || Some(list(&old, &[&[6]], 2, true));
    check(&[&Draft::leaf("app", 5).by(&new)], &[&old, &new], list(), "").await;
    check(&[&Draft::leaf("app", 5).by(&old)], &[&old, &new], list(), "").await;
    check(&[&Draft::leaf("app", 6).by(&old)], &[&old, &new], list(), "Revoked").await;
}

#[tokio::test(start_paused = true)]
async fn no_state_of_the_files_lets_a_revoked_client_in() {
    let (root, folder) = (Draft::ca("root", 3), tempfile::tempdir().unwrap());
    let of = |number| Case::new(Role::Client, &[&Draft::leaf("app", number).by(&root)], &[&root]);
    let (revoked, other, empty) = (of(5), of(6), list(&root, &[], 2, true));
    let config = Case { list: Some(empty.clone()), ..of(5) }.write(folder.path());
    let (member, path) = (Tls::new(config.clone()).unwrap(), config.crl.unwrap());
    let [first, bare, whole] = [(1, false), (2, false), (2, true)]
        .map(|(version, has_number)| list(&root, &[&[5]], version, has_number));
    let in_pem = |der| pem("X509 CRL", der);
    let joined = format!("{}\u{feff}{}", in_pem(&empty).trim(), in_pem(&whole)).into_bytes();
    let after_empty = |second: &[u8]| Some([in_pem(&empty).as_bytes(), second].concat());
    let second = in_pem(&whole);
    // Each list, and whether it can be read. `None` removes the file.
    for (contents, is_valid) in [
        (Some(first), true),
        (Some(bare), true),
        (Some([&empty[..], &whole, b"\n"].concat()), true),
        (Some(joined.clone()), true),
        (Some(joined[..joined.len() - 40].to_vec()), false),
        (Some(whole[..whole.len() - 10].to_vec()), false),
        (after_empty(format!("Issuer: CN = xn--a\n\tmore\n{second}").as_bytes()), true),
        (after_empty(format!("  {second}").as_bytes()), false),
        (after_empty(&second.as_bytes()[1..]), false),
        (after_empty(&second.as_bytes()[..3]), false),
        (after_empty(&whole), false),
        (after_empty(&[0; 100]), false),
        (Some([&empty, second.as_bytes()].concat()), false),
        (Some(Vec::new()), false),
        (None, false),
    ] {
        fs::write(&path, &empty).unwrap();
        assert_eq!(revoked.verdict_of(&member).await, Ok("app".to_owned()));
        contents.map_or_else(|| fs::remove_file(&path), |it| fs::write(&path, it)).unwrap();
        for _ in 0..3 {
            let reason = revoked.verdict_of(&member).await.unwrap_err();
            assert!(reason.contains(if is_valid { "Revoked" } else { "crl" }), "{reason}");
            assert_eq!(other.verdict_of(&member).await.is_ok(), is_valid);
            tokio::time::advance(std::time::Duration::from_millis(600)).await;
        }
    }

    // The member goes on with its last valid key, and still follows the list.
    fs::write(&config.certificate.key, "garbage").unwrap();
    fs::write(&path, &whole).unwrap();
    tokio::time::advance(std::time::Duration::from_secs(2)).await;
    assert!(other.verdict_of(&member).await.unwrap_err().contains("private key"));
    assert!(revoked.verdict_of(&member).await.unwrap_err().contains("Revoked"));
    assert!(other.verdict_of(&member).await.is_ok());
}

#[tokio::test]
async fn reads_the_blocks_of_a_ca_file_as_go_does() {
    let [root, middle, _] = three();
    let other = pem("CERTIFICATE", &Draft::ca("other", 6).sign());
    let (block, end) = (pem("CERTIFICATE", &root.sign()), "-----END CERTIFICATE-----");
    for (text, is_trusted) in [
        (block.replace("CERTIFICATE", "X509 CERTIFICATE"), true),
        (block.replace("CERTIFICATE", "CERTIFICATE AUTHORITY"), true),
        (block.replacen("-----\r\n", "-----\nComment: ours\n\n", 1), true),
        (format!("{}\n{block}", &other[..100]), true),
        (format!("{}\u{feff}{block}", other.trim()), true),
        (block.replace(end, &format!("{end} disabled")), false),
        (format!("# -----{block}"), false),
        (block.replacen("\nMII", "\n#MII", 1), false),
    ] {
        let ca_file = format!("{other}{text}");
        let verdict = Case { ca_file, ..Case::new(Role::Client, &[&middle], &[]) }.verdict().await;
        assert_eq!(
            verdict.map_err(|it| it.contains("UnknownIssuer")),
            if is_trusted { Ok("middle".into()) } else { Err(true) },
            "{text}"
        );
    }
}

#[tokio::test]
async fn a_ca_file_may_have_more_names_than_a_handshake() {
    let [root, middle, leaf] = three();
    let others: Vec<_> = (0..70).map(|it| Draft::ca(&format!("{it:1000}"), 6)).collect();
    let ca_file: Vec<_> = others.iter().chain([&root]).collect();
    check(&[&leaf, &middle], &ca_file, None, "").await;
}

#[test]
fn warns_of_each_entry_that_cannot_issue() {
    let [root, middle, leaf] = three();
    let expired = Draft { dates: [PAST, PAST], ..Draft::ca("old", 6) };
    let flawed = Draft::ca("odd", 7).with(ALT_NAMES, &[0]);
    let case = Case::new(Role::Client, &[&leaf], &[&root, &leaf, &expired, &flawed, &middle]);
    let folder = tempfile::tempdir().unwrap();
    let config = Case { list: Some(list(&root, &[&[4]], 2, true)), ..case }.write(folder.path());
    let file = folder.path().join("ca");
    let expected = [
        (2, "\"app\" is no CA: it lacks CA:TRUE"),
        (3, "\"old\" has expired at 2020-01-01T00:00:00Z"),
        (4, "it has a malformed extension"),
        (5, "\"middle\" has a serial number that is in the list of revoked certificates"),
    ]
    .map(|(place, why)| {
        format!("entry {place} of {} cannot issue certificates: {why}", file.display())
    });
    assert_eq!(Tls::new(config).unwrap().ca_warnings(), expected);
}

#[tokio::test]
async fn the_search_for_a_chain_has_a_limit() {
    let [root, _, _] = three();
    let named = |number| {
        let name = sequence(&[&der(0x82, &[&[b'a' + number]])]);
        Draft::ca("loop", 4).with(ALT_NAMES, &name)
    };
    let loops: Vec<_> = (0..20).map(named).collect();
    let leaf = Draft::leaf("app", 5).by(&loops[0]);
    let chain: Vec<_> = [&leaf].into_iter().chain(&loops).collect();
    check(&chain, &[&root], None, "too many CAs").await;
}
