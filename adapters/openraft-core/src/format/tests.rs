use super::*;
use bytes::Bytes;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashSet};
use std::fmt;

#[test]
fn the_leader_refuses_a_command_that_it_cannot_pass_on() {
    #[derive(Debug, serde::Serialize, serde::Deserialize)]
    enum Command {
        #[serde(rename(serialize = "Set"))]
        Put,
    }
    let bytes = Serde::encode(&"Put".to_owned()).unwrap();
    let error = Coder::<Command>::of::<Serde>().at_leader(bytes).unwrap_err().to_string();
    assert!(error.contains("cannot read it again: unknown variant"), "{error}");
}

#[test]
fn values_that_share_a_buffer_keep_their_bytes() {
    let values = (0..300).map(|count| "raftwire".repeat(count * count % 700));
    let values: Vec<String> = values.collect();
    for coder in [Coder::of::<Serde>(), Coder::of::<Prost>(), Coder::of::<Raw>()] {
        let mut encoder = SPARES.encoder(coder);
        let shared: Vec<_> = values.iter().map(|it| encoder.encode(it).unwrap()).collect();
        assert!(values.iter().map(|it| (coder.encode)(it).unwrap()).eq(shared));
    }
}

/// Returns the error with which `T` refuses a value from another version of the program.
fn refusal<T: Serialize + DeserializeOwned>(sent: &Value) -> Option<String> {
    let decoded = (Coder::<T>::of::<Serde>().decode)(Serde::encode(sent).unwrap());
    decoded.err().map(|it| it.to_string())
}

#[derive(Serialize, Deserialize, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Mode {
    #[serde(alias = "Quick")]
    Fast,
    #[serde(other)]
    Other,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "op")]
enum Internal {
    #[serde(alias = "Put")]
    Set {
        key: String,
        #[serde(default)]
        modes: HashSet<Mode>,
    },
    Many {
        all: Vec<Self>,
    },
    #[serde(other)]
    Other,
}

#[test]
fn a_variant_for_all_others_takes_no_unknown_one() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "op", content = "data")]
    enum Adjacent {
        Set(u8),
        #[serde(other)]
        Other,
    }
    #[derive(Serialize, Deserialize)]
    struct Flat {
        #[serde(flatten)]
        inner: Internal,
    }
    fn check<T: Serialize + DeserializeOwned>(known: &[&str], with: impl Fn(&str) -> Value) {
        for name in known.iter().chain(&["Other"]) {
            assert_eq!(refusal::<T>(&with(name)), None, "{}", with(name));
        }
        let new = with("Clear");
        let error = refusal::<T>(&new).unwrap_or_else(|| panic!("{new} is accepted"));
        assert!(error.starts_with("unknown variant"), "{new}: {error}");
        assert!(Serde::load::<T>(&Serde::save(&new).unwrap()).is_ok(), "a log with {new} opens");
    }
    let modes = ["Fast", "Quick"];
    check::<Mode>(&modes, |name| json!(name));
    check::<Mode>(&modes, |name| json!({name: null}));
    check::<Vec<Option<Mode>>>(&modes, |name| json!(["Other", null, name]));
    check::<BTreeMap<Mode, u8>>(&modes, |name| json!({name: 1}));
    check::<Adjacent>(&[], |name| json!({"op": name}));
    check::<Internal>(&[], |name| json!({"op": name}));
    check::<Flat>(&[], |name| json!({"op": name}));
    check::<Internal>(&modes, |name| json!({"op": "Put", "key": name, "modes": [name]}));
    check::<Internal>(&[], |name| {
        let mut all = vec![json!({"op": "Put", "key": "Clear"}); 3000];
        all.push(json!({"op": name}));
        json!({"op": "Many", "all": all})
    });
}

#[test]
fn postcard_refuses_a_value_that_a_skipped_field_would_move() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Lists {
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        add: Vec<u8>,
        remove: Vec<u8>,
    }
    #[derive(Debug, Serialize, Deserialize)]
    struct Change(Lists, Vec<u8>);
    let change = |add| Change(Lists { add, remove: vec![7] }, vec![1, 0]);
    let coder = Coder::of::<Postcard>();
    coder.encode_checked(&change(vec![6])).unwrap();
    coder.encode_checked(&change(Vec::new())).unwrap_err();

    /// Skips a list and writes another one that it does not read, so its copy has the same bytes.
    #[derive(Debug, Serialize, Deserialize)]
    struct Shifted {
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        add: Vec<u8>,
        remove: Vec<u8>,
        #[serde(skip_deserializing, skip_serializing_if = "Vec::is_empty")]
        note: Vec<u8>,
    }
    let shifted = Shifted { add: Vec::new(), remove: vec![7], note: vec![8] };
    let error = Coder::of::<Postcard>().encode_checked(&shifted).unwrap_err();
    assert!(error.to_string().contains("as another value"), "{error}");
}

const MARKS: [&str; 2] = ["secret", "7654321"];

#[track_caller]
fn assert_has_no_mark(error: &dyn fmt::Debug, text: &str) {
    let text = format!("{text} {error:?}");
    assert!(!MARKS.iter().any(|mark| text.contains(mark)), "{text}");
}

/// Draws a value that has the names of `Strange`, and marks in any place.
fn marked(random: &mut fastrand::Rng, depth: u32) -> Value {
    let names =
        ["op", "key", "Set", "Put", "Many", "all", "Tag", "Flat", "Own", "Keys", "Deny", "Any"];
    let text = |random: &mut fastrand::Rng| {
        if random.u8(..4) == 0 { MARKS[0] } else { random.choice(names).unwrap() }.to_owned()
    };
    match random.u8(..if depth == 0 { 4 } else { 12 }) {
        0 => json!(7_654_321),
        1 => json!(-7_654_321.5),
        2 | 3 => json!(text(random)),
        4 => Value::from_iter((0..random.u8(..3)).map(|_| marked(random, depth - 1))),
        _ => Value::from_iter(
            (0..random.u8(1..3)).map(|_| (text(random), marked(random, depth - 1))),
        ),
    }
}

#[derive(Serialize, Deserialize)]
enum Strange {
    Put {
        key: u8,
    },
    Tag(Internal),
    Flat {
        #[serde(flatten)]
        rest: BTreeMap<String, BTreeMap<String, bool>>,
    },
    Own(Quoting),
    Keys(BTreeMap<String, Self>),
    Deny(Denying),
    Any(Either),
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Denying {
    key: char,
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Either {
    Key { key: Value },
    Number(u8),
}

/// Quotes its value in its errors.
struct Quoting(Value);

impl Serialize for Quoting {
    fn serialize<S: serde::Serializer>(&self, _: S) -> Result<S::Ok, S::Error> {
        Err(serde::ser::Error::custom(&self.0))
    }
}

impl<'a> Deserialize<'a> for Quoting {
    fn deserialize<D: serde::Deserializer<'a>>(reader: D) -> Result<Self, D::Error> {
        Err(serde::de::Error::custom(Value::deserialize(reader)?))
    }
}

struct Json;

impl<T: Serialize + DeserializeOwned> Format<T> for Json {
    fn encode(value: &T) -> Result<Bytes, BoxError> {
        Ok(serde_json::to_vec(value)?.into())
    }

    fn decode(bytes: Bytes) -> Result<T, BoxError> {
        Ok(serde_json::from_slice(&bytes)?)
    }
}

#[test]
fn no_error_has_a_value() {
    fn errors<F: Format<Value> + Format<Strange>>(value: &Value) -> Vec<BoxError> {
        let (coder, own) = (Coder::of::<F>(), Strange::Own(Quoting(value.clone())));
        let decoded = (coder.decode)(F::encode(value).unwrap()).err();
        let encoded = [(coder.encode)(&own).err(), coder.encode_checked(&own).err()];
        encoded.into_iter().chain([decoded]).flatten().collect()
    }
    let mut causes = HashSet::new();
    for seed in 0..10_000 {
        let value = marked(&mut fastrand::Rng::with_seed(seed), 3);
        let loaded = Serde::load::<Strange>(&Serde::save(&value).unwrap()).err().map(Into::into);
        let sent = [errors::<Serde>(&value), errors::<Postcard>(&value), errors::<Json>(&value)];
        for error in sent.into_iter().flatten().chain(loaded) {
            let text = error.to_string();
            assert_has_no_mark(&error, &text);
            causes.extend(text.split([':', ',', '(']).next().map(|it| it.trim().to_owned()));
        }
    }
    for cause in ["invalid type", "invalid value", "unknown variant", "unknown field"] {
        assert!(causes.contains(cause), "{causes:?}");
    }
}

#[test]
fn an_error_names_its_place_without_the_keys_of_maps() {
    let place = |value| refusal::<Strange>(&json!({"Keys": {"secret": value}})).unwrap();
    let name = std::any::type_name::<Strange>();
    assert_eq!(
        place(json!({"Put": {"key": "secret"}})),
        format!("invalid type: a string, expected u8 (in {name}.Keys.Put.key)")
    );
    assert_eq!(
        place(json!({"Put": {"key": 1, "secret": 2}})),
        format!("unknown field (in {name}.Keys.Put)")
    );
}

#[test]
fn the_check_sees_a_computed_text_and_a_change_beside_a_nonce() {
    let scoped = std::net::SocketAddrV6::new(std::net::Ipv6Addr::LOCALHOST, 80, 0, 3);
    Coder::of::<Postcard>().encode_checked(&[scoped]).unwrap_err();

    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Number {
        Float(f64),
        Integer(i64),
    }
    #[derive(Serialize, Deserialize)]
    struct Sealed(#[serde(serialize_with = "nonce")] String, Number);
    fn nonce<S: serde::Serializer>(_: &str, writer: S) -> Result<S::Ok, S::Error> {
        writer.collect_str(&fastrand::u128(..))
    }
    let send = |number| Coder::of::<Serde>().encode_checked(&Sealed(String::new(), number));
    send(Number::Float(1.0)).unwrap();
    send(Number::Integer(1)).unwrap_err();
}

#[test]
fn a_field_that_is_only_read_is_no_unknown_variant() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "op")]
    enum Retired {
        Put {
            #[serde(default, skip_serializing)]
            old: Option<String>,
            #[serde(default)]
            count: u32,
        },
    }
    assert_eq!(refusal::<Retired>(&json!({"op": "Put", "old": "x"})), None);
}
