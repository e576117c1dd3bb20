//! The keys of the file whose flags have other names. Any other key is the name of its flag.
//!
//! Source: the JSON tags in etcd's `server/embed/config.go` and `client/v3/config.go`.

/// A key with keys below it.
pub(in crate::config) struct Section {
    pub(super) name: &'static str,
    /// Whether an unknown key stops the start, because it may ask for protection.
    pub(super) is_strict: bool,
    /// Each key with its flag. A key without a flag has no effect.
    pub(in crate::config) keys: &'static [(&'static str, &'static str)],
}

pub(in crate::config) const SECTIONS: [Section; 4] = [
    Section {
        name: "client-transport-security",
        is_strict: true,
        keys: &[
            ("cert-file", "cert-file"),
            ("key-file", "key-file"),
            ("client-cert-file", "client-cert-file"),
            ("client-key-file", "client-key-file"),
            ("client-cert-auth", "client-cert-auth"),
            ("trusted-ca-file", "trusted-ca-file"),
            ("auto-tls", "auto-tls"),
            ("allowed-hostname", "client-cert-allowed-hostname"),
            ("skip-client-san-verification", ""),
            // etcd has no key for this flag.
            ("client-crl-file", "client-crl-file"),
        ],
    },
    Section {
        name: "peer-transport-security",
        is_strict: true,
        keys: &[
            ("cert-file", "peer-cert-file"),
            ("key-file", "peer-key-file"),
            ("client-cert-file", "peer-client-cert-file"),
            ("client-key-file", "peer-client-key-file"),
            ("client-cert-auth", "peer-client-cert-auth"),
            ("trusted-ca-file", "peer-trusted-ca-file"),
            ("auto-tls", "peer-auto-tls"),
            ("allowed-cn", "peer-cert-allowed-cn"),
            ("allowed-hostname", "peer-cert-allowed-hostname"),
            ("skip-client-san-verification", "peer-skip-client-san-verification"),
            // etcd has no key for this flag.
            ("crl-file", "peer-crl-file"),
        ],
    },
    Section {
        name: "socket-options",
        is_strict: false,
        keys: &[("reuse-port", "socket-reuse-port"), ("reuse-address", "socket-reuse-address")],
    },
    Section {
        name: "discovery-config",
        is_strict: true,
        keys: &[
            ("token", "discovery-token"),
            ("client.endpoints", "discovery-endpoints"),
            ("client.dial-timeout", "discovery-dial-timeout"),
            ("client.request-timeout", "discovery-request-timeout"),
            ("client.keepalive-time", "discovery-keepalive-time"),
            ("client.keepalive-timeout", "discovery-keepalive-timeout"),
            ("client.max-request-bytes", ""),
            ("client.max-recv-bytes", ""),
            ("client.secure.cert", "discovery-cert"),
            ("client.secure.key", "discovery-key"),
            ("client.secure.cacert", "discovery-cacert"),
            ("client.secure.insecure-transport", "discovery-insecure-transport"),
            ("client.secure.insecure-skip-tls-verify", "discovery-insecure-skip-tls-verify"),
            ("client.auth.username", "discovery-user"),
            ("client.auth.password", "discovery-password"),
        ],
    },
];

/// The keys in no section whose flags have other names.
pub(super) const RENAMED: [(&str, &str); 1] =
    [("experimental-snapshot-catch-up-entries", "snapshot-catchup-entries")];

/// Returns the key of a flag in a section, with the section.
pub(in crate::config) fn in_section(flag: &str) -> Option<String> {
    SECTIONS.iter().find_map(|section| {
        let (key, _) = section.keys.iter().find(|(_, other)| *other == flag)?;
        Some(format!("{}.{key}", section.name))
    })
}
