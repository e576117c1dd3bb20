//! Reads the names and the dates in a certificate.

use super::TlsError;
use super::files::Files;
use super::handshake::invalid;
use jiff::civil::{DateTime, date};
use std::io;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::SystemTime;
use tokio_rustls::TlsStream;
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::server::ParsedCertificate;
use yasna::tags::TAG_UTCTIME;
use yasna::{ASN1Error, ASN1ErrorKind, ASN1Result, BERReader, Tag};

const COMMON_NAME: &[u64] = &[2, 5, 4, 3];
const SUBJECT_ALT_NAME: &[u64] = &[2, 5, 29, 17];

/// Returns the common name in the certificate of the other side, which may be empty.
///
/// Returns `None` if the other side has sent no certificate, or one whose names cannot be read.
#[must_use]
pub fn common_name<S>(stream: &TlsStream<S>) -> Option<String> {
    let certificate = stream.get_ref().1.peer_certificates()?.first()?;
    Some(Names::of(certificate).ok()?.common)
}

/// A certificate from a file of this process, which is not verified.
#[derive(Clone, Debug)]
pub struct Certificate {
    der: CertificateDer<'static>,
    validity: RangeInclusive<SystemTime>,
}

impl Certificate {
    /// Reads all certificates of a file in PEM. There is at least one.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be read, or has no certificate or an invalid one.
    pub fn read_all(path: &Path) -> Result<Vec<Self>, TlsError> {
        let path = path.to_owned();
        let all = Files::of([&path])?.certificates(&path)?.into_iter().map(|der| {
            let validity = yasna::parse_der(&Names::of(&der).ok()?.validity, |reader| {
                reader.read_sequence(|it| Ok(read_time(it.next())?..=read_time(it.next())?))
            });
            Some(Self { der, validity: validity.ok()? })
        });
        all.collect::<Option<_>>().ok_or(TlsError::Content(path, "valid certificate"))
    }

    /// Returns from when to when the certificate is valid. Times before 1970 become 1970.
    #[must_use]
    pub const fn validity(&self) -> &RangeInclusive<SystemTime> {
        &self.validity
    }

    /// Returns whether a client that dials this host name or address finds it in the certificate.
    #[must_use]
    pub fn is_valid_for(&self, host: &str) -> bool {
        is_valid_for(&self.der, host)
    }
}

pub(super) fn is_valid_for(certificate: &CertificateDer<'_>, host: &str) -> bool {
    match (ParsedCertificate::try_from(certificate), ServerName::try_from(host)) {
        (Ok(certificate), Ok(name)) => verify_server_name(&certificate, &name).is_ok(),
        _ => false,
    }
}

/// Reads a `Time`, see RFC 5280, section 4.1.2.5.
fn read_time(reader: BERReader<'_, '_>) -> ASN1Result<SystemTime> {
    let time = reader.read_tagged_der()?;
    let text = String::from_utf8_lossy(time.value());
    let century = match time.tag() {
        TAG_UTCTIME if *text < *"50" => "20",
        TAG_UTCTIME => "19",
        _ => "",
    };
    let time = DateTime::strptime("%Y%m%d%H%M%SZ", format!("{century}{text}"));
    let time = time.map_err(|_| ASN1Error::new(ASN1ErrorKind::Invalid))?;
    let since = time.duration_since(date(1970, 1, 1).into());
    Ok(SystemTime::UNIX_EPOCH + since.try_into().unwrap_or(std::time::Duration::ZERO))
}

/// The names and addresses in a certificate.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Names {
    /// The common name of the subject, or an empty string.
    pub(super) common: String,
    pub(super) hosts: Vec<String>,
    pub(super) addresses: Vec<IpAddr>,
    /// The two dates, in DER.
    validity: Vec<u8>,
}

impl Names {
    /// Reads the certificate's names. Only pass a certificate that was verified, or one of this process.
    pub(super) fn of(certificate: &CertificateDer<'_>) -> io::Result<Self> {
        yasna::parse_der(certificate, Self::read).map_err(invalid)
    }

    /// Reads a `Certificate`, see RFC 5280, section 4.1.
    fn read(reader: BERReader<'_, '_>) -> ASN1Result<Self> {
        let mut names = Self::default();
        reader.read_sequence(|reader| {
            reader.next().read_sequence(|reader| {
                let version = Tag::context(0);
                reader.read_optional(|reader| {
                    reader.read_tagged(version, |reader| reader.read_der())
                })?;
                // The serial number, the algorithm of the signature, and the issuer.
                for _ in 0..3 {
                    reader.next().read_der()?;
                }
                names.validity = reader.next().read_der()?;
                names.read_subject(reader.next())?;
                let _public_key = reader.next().read_der()?;
                for unique_id in [1, 2].map(Tag::context) {
                    reader.read_optional(|reader| {
                        reader.read_tagged_implicit(unique_id, |reader| reader.read_bitvec_bytes())
                    })?;
                }
                reader.read_optional(|reader| {
                    reader.read_tagged(Tag::context(3), |reader| names.read_extensions(reader))
                })?;
                Ok(())
            })?;
            let _algorithm = reader.next().read_der()?;
            let _signature = reader.next().read_der()?;
            Ok(())
        })?;
        Ok(names)
    }

    fn read_subject(&mut self, reader: BERReader<'_, '_>) -> ASN1Result<()> {
        reader.read_sequence_of(|reader| {
            reader.read_set_of(|reader| {
                reader.read_sequence(|reader| {
                    let kind = reader.next().read_oid()?;
                    let value = reader.next().read_tagged_der()?;
                    if *kind.components() == COMMON_NAME {
                        self.common = String::from_utf8_lossy(value.value()).into_owned();
                    }
                    Ok(())
                })
            })
        })
    }

    fn read_extensions(&mut self, reader: BERReader<'_, '_>) -> ASN1Result<()> {
        reader.read_sequence_of(|reader| {
            reader.read_sequence(|reader| {
                let kind = reader.next().read_oid()?;
                let _is_critical = reader.read_default(false, |reader| reader.read_bool())?;
                let value = reader.next().read_bytes()?;
                if *kind.components() == SUBJECT_ALT_NAME {
                    yasna::parse_der(&value, |reader| {
                        reader.read_sequence_of(|reader| self.read_alt_name(reader))
                    })?;
                }
                Ok(())
            })
        })
    }

    fn read_alt_name(&mut self, reader: BERReader<'_, '_>) -> ASN1Result<()> {
        let name = reader.read_tagged_der()?;
        let value = name.value();
        match name.tag().tag_number {
            2 => self.hosts.push(String::from_utf8_lossy(value).into_owned()),
            7 => self.addresses.push(
                <[u8; 4]>::try_from(value)
                    .map(IpAddr::from)
                    .or_else(|_| <[u8; 16]>::try_from(value).map(IpAddr::from))
                    .map_err(|_| ASN1Error::new(ASN1ErrorKind::Invalid))?,
            ),
            // Mail addresses, URIs and others.
            _ => {}
        }
        Ok(())
    }
}
