use super::fuzzing::types::present;
use super::read::read_as;
use super::tags::*;
use super::*;
use bytes::Bytes;
use proptest::prelude::*;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fmt::Debug;
use std::net::IpAddr;

/// Returns the plain reading. Unlike `decode`, it needs no `Serialize`.
pub(super) fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    let attempt = |style| read_as(bytes, style, DEPTH_MAX).map(|it| it.value);
    attempt(AS_WRITTEN).or_else(|error| attempt(NO_SOME_IN_OPTION).map_err(|_| error))
}

/// Returns the text of an error without its place.
pub(super) fn cause(error: &impl ToString) -> String {
    error.to_string().split(" (in ").next().unwrap().to_owned()
}

fn check<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: T) {
    let bytes = write(&value).unwrap();
    assert_eq!(super::check(&value).unwrap().1, value);
    assert_eq!(decode::<T>(&bytes, DEPTH_MAX).unwrap(), value);
    for cut in 0..bytes.len() {
        assert!(decode::<T>(&bytes[..cut], DEPTH_MAX).is_err(), "{value:?} cut at {cut}");
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Tree {
    Leaf,
    Wrapped(Box<Self>),
    Pair(u8, u8),
    Named { unit: Unit, ip: IpAddr },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Unit;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Tree(Tree),
    Text(String),
    Blob(Vec<u8>),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "op")]
enum Command {
    Clear,
    Put {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ttl: Option<u32>,
        old: Option<Option<u8>>,
        data: Bytes,
        #[serde(flatten)]
        rest: BTreeMap<String, Untagged>,
    },
}

#[test]
fn all_shapes_of_serde_arrive_unchanged() {
    let named = Tree::Named { unit: Unit, ip: [10, 0, 0, 1].into() };
    for tree in [Tree::Leaf, Tree::Wrapped(Box::new(Tree::Leaf)), Tree::Pair(END, 1), named] {
        check(tree.clone());
        let rest = [
            ("text".into(), Untagged::Text("ä".into())),
            ("blob".into(), Untagged::Blob(b"abc".into())),
            ("tree".into(), Untagged::Tree(tree)),
        ];
        check(Command::Put { ttl: None, old: Some(None), data: "x".into(), rest: rest.into() });
    }
    check(Command::Clear);
    check((Some(()), Some(Some(None::<u8>)), Some(Value::Null), [Some(0u8), None, Some(NONE)]));
    check((u128::MAX, i128::MIN, i128::MAX, i64::MIN, -1i8, f32::INFINITY, 0.1f64, 'ä', true));
    check(BTreeMap::from([((1u8, 2u64), 3u8), ((4, 5), 6)]));
    check(json!({"a": [1, -2, 3.5, null, {"b": "c"}], "d": u64::MAX}));
}

#[test]
fn reads_a_type_that_adds_its_outer_some() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Patch {
        #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
        field: Option<Option<u8>>,
    }
    [None, Some(None), Some(Some(1))].into_iter().for_each(|field| check(Patch { field }));
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum TextOrBlob {
    Text(String),
    Blob(Bytes),
}

#[test]
fn bytes_that_are_valid_text_stay_bytes() {
    check(TextOrBlob::Blob("abc".into()));
    // JSON carries neither of the other two.
    check((TextOrBlob::Blob("abc".into()), Some(None::<u8>), BTreeMap::from([((1, 2), 3)])));
}

#[test]
fn reads_a_type_that_asks_for_raw_json() {
    #[derive(Debug, PartialEq, Serialize)]
    struct Raw {
        json: String,
    }
    impl<'a> Deserialize<'a> for Raw {
        fn deserialize<D: Deserializer<'a>>(reader: D) -> Result<Self, D::Error> {
            Ok(Self { json: fuzzing::types::like_raw_json(reader)?.into_values().collect() })
        }
    }
    check(Raw { json: "[1, 2]".into() });
}

#[test]
fn carries_the_deepest_value_of_json() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Link(Box<Chain>);
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Chain {
        next: Option<Link>,
    }
    let json = format!("{}null{}", r#"{"next":"#.repeat(127), "}".repeat(127));
    check(serde_json::from_str::<Chain>(&json).unwrap());
}

#[test]
fn the_check_refuses_a_value_that_would_change() {
    #[derive(Serialize, Deserialize)]
    struct Get {
        key: u8,
    }
    #[derive(Serialize, Deserialize)]
    struct Delete {
        key: u8,
    }
    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Twins {
        Get(Get),
        Delete(Delete),
        Set(BTreeSet<u8>),
        List(Vec<u8>),
        Start,
        Stop,
        Unread {
            #[serde(skip_deserializing)]
            count: u8,
        },
    }
    fn is_refused(value: impl Serialize + DeserializeOwned) -> bool {
        super::check(&value).is_err_and(|it| it.to_string().contains("as another value"))
    }
    assert!(is_refused(Twins::Stop) && !is_refused(Twins::Start));
    assert!(is_refused([Twins::Delete(Delete { key: 1 })]));
    assert!(is_refused([Twins::List(vec![2, 1])]));
    assert!(is_refused([Twins::Unread { count: 1 }]));
    assert!(!is_refused([Twins::Get(Get { key: 1 }), Twins::Unread { count: 0 }]));
}

#[test]
fn the_check_accepts_an_equal_value_of_another_form() {
    #[derive(Serialize, Deserialize)]
    struct Salted(#[serde(serialize_with = "salt")] u64);
    fn salt<S: serde::Serializer>(_: &u64, writer: S) -> Result<S::Ok, S::Error> {
        writer.serialize_u64(fastrand::u64(..))
    }
    super::check(&Salted(0)).unwrap();
    super::check(&Cow::Borrowed("text")).unwrap();
    check(HashMap::<_, _>::from_iter((0..9).map(|it| (it, HashSet::<u8>::from_iter(0..it)))));
}

#[test]
fn the_check_accepts_a_set_that_is_written_as_text() {
    type Set = HashSet<u32>;
    /// The hash stands for an encoding or a compression, whose bytes depend on the order.
    fn join<S: serde::Serializer>(set: &Set, writer: S) -> Result<S::Ok, S::Error> {
        let list = Vec::from_iter(set);
        writer.serialize_some(&json!([digest::hash(&list), list]).to_string())
    }
    fn split<'a, D: Deserializer<'a>>(reader: D) -> Result<Set, D::Error> {
        Ok(serde_json::from_str::<(u64, Set)>(&String::deserialize(reader)?).unwrap().1)
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Joined {
        #[serde(serialize_with = "join", deserialize_with = "split")]
        set: Set,
        #[serde(skip_deserializing)]
        unread: String,
    }
    for len in (0..9).cycle().take(90) {
        check(Joined { set: (0..len).collect(), unread: String::new() });
        super::check(&Joined { set: (0..len).collect(), unread: "a".into() }).unwrap_err();
    }
    check(Cow::Borrowed(&json!(1)));
}

#[test]
fn a_set_that_is_written_as_bytes_needs_no_style() {
    fn join<S: serde::Serializer>(set: &HashSet<u8>, writer: S) -> Result<S::Ok, S::Error> {
        writer.serialize_bytes(&Vec::from_iter(set.iter().copied()))
    }
    fn split<'a, D: Deserializer<'a>>(reader: D) -> Result<HashSet<u8>, D::Error> {
        Ok(Bytes::deserialize(reader)?.into_iter().collect())
    }
    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Joined {
        Set(#[serde(serialize_with = "join", deserialize_with = "split")] HashSet<u8>),
    }
    for _ in 0..100 {
        let value = Joined::Set([1, 2].into());
        assert_eq!(super::check(&value).unwrap().0[0], BYTES);
        write_checked(&value, DEPTH_MAX).unwrap();
    }
}

/// Checks that `T` reads `known`, and refuses it with one more field in the map at `path`.
fn refuses_a_new_field<T: Serialize + DeserializeOwned + Debug>(mut known: Value, path: &str) {
    decode::<T>(&write(&known).unwrap(), DEPTH_MAX).unwrap();
    known.pointer_mut(path).unwrap()["ttl"] = json!({"key": 5});
    let bytes = write(&known).unwrap();
    read::<T>(&bytes).unwrap();
    let error = decode::<T>(&bytes, DEPTH_MAX).unwrap_err();
    assert_eq!(cause(&error), "unknown field", "{known}");
}

#[test]
fn the_reader_refuses_an_unknown_field_in_each_shape() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Put {
        key: String,
        /// The writer is older, and lacks this field.
        #[serde(default)]
        lease: u8,
    }
    #[derive(Debug, Serialize, Deserialize)]
    enum External {
        Put { key: String },
    }
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(tag = "op")]
    enum Internal {
        Clear,
        Put(Put),
    }
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(tag = "op", content = "data")]
    enum Adjacent {
        Put { key: String },
    }
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Bare {
        Put(Put),
    }
    #[derive(Debug, Serialize, Deserialize)]
    struct Flat {
        #[serde(flatten)]
        put: Put,
    }
    let put = || json!({"key": "color"});
    refuses_a_new_field::<Put>(put(), "");
    refuses_a_new_field::<Vec<Option<Put>>>(json!([null, put(), put()]), "/2");
    refuses_a_new_field::<External>(json!({"Put": put()}), "/Put");
    refuses_a_new_field::<Internal>(json!({"op": "Clear"}), "");
    refuses_a_new_field::<Internal>(json!({"op": "Put", "key": "color"}), "");
    refuses_a_new_field::<Adjacent>(json!({"op": "Put", "data": put()}), "/data");
    refuses_a_new_field::<Bare>(put(), "");
    refuses_a_new_field::<Flat>(put(), "");
    #[derive(Debug, Serialize, Deserialize)]
    struct Lenient {
        #[serde(flatten, deserialize_with = "through_json")]
        put: Put,
    }
    fn through_json<'a, D: Deserializer<'a>>(reader: D) -> Result<Put, D::Error> {
        Put::deserialize(Value::deserialize(reader)?).map_err(serde::de::Error::custom)
    }
    refuses_a_new_field::<Lenient>(put(), "");
    let many: Value = (0..50).map(|number| (number.to_string(), put())).collect();
    refuses_a_new_field::<HashMap<String, Bare>>(many, "/7");
}

#[test]
fn a_vector_of_bytes_grows_by_less_than_a_hundredth() {
    let vector: Vec<u8> = (0..=255).cycle().take(100_000).collect();
    let bytes = write(&vector).unwrap();
    assert!(bytes.len() < 101_000, "{}", bytes.len());
    assert!(read::<Vec<u8>>(&bytes).unwrap() == vector);
}

#[test]
fn the_writer_and_the_reader_have_the_same_limit_for_depth() {
    let tree = |depth| (0..depth).fold(Tree::Leaf, |tree, _| Tree::Wrapped(Box::new(tree)));
    let deepest = write(&tree(DEPTH_MAX)).unwrap();
    assert!(read::<Tree>(&deepest).unwrap() == tree(DEPTH_MAX));
    assert!(write(&tree(DEPTH_MAX + 1)).unwrap_err().to_string().contains("limit of 256 levels"));

    #[derive(Debug, Deserialize)]
    struct Endless(#[expect(dead_code, reason = "only read")] Option<Box<Self>>);
    let errors = [
        read::<Tree>(&b"\x0d\x09\x07Wrapped".repeat(100_000)).unwrap_err(),
        read::<Value>(&[LIST, 1].repeat(100_000)).unwrap_err(),
        read::<IgnoredAny>(&[SOME; 100_000]).unwrap_err(),
        read::<Endless>(&[TRUE]).unwrap_err(),
    ];
    for error in errors {
        assert!(error.to_string().contains("limit of 256 levels"), "{error}");
    }
}

#[test]
fn refuses_a_length_beyond_the_end() {
    for tag in [STRING, BYTES, LIST] {
        let bytes = [&[tag][..], &[0xff; 8], &[0x7f]].concat();
        assert_eq!(cause(&read::<Bytes>(&bytes).unwrap_err()), "the bytes end within a value");
    }
}

proptest! {
    #[test]
    fn any_value_arrives_unchanged(value: [(u8, Option<Option<u8>>, i128, String, Vec<u8>); 2]) {
        prop_assert_eq!(read(&write(&value).unwrap()), Ok(value));
    }

    #[test]
    fn any_bytes_are_an_error_or_a_value_that_can_be_sent(bytes in prop::collection::vec(0..16u8, 0..12)) {
        if let Ok(value) = read::<Value>(&bytes) {
            check(value);
        }
    }
}

#[test]
fn reads_fields_in_any_order_and_numbers_of_any_length_and_no_invalid_text() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Wide {
        key: u64,
        keys: u64,
        k: u64,
        d: u64,
        c: u64,
        b: u64,
    }
    for number in (0..64).flat_map(|bits| [1 << bits, u64::MAX >> bits]) {
        let map =
            BTreeMap::from([("key", number), ("keys", 1), ("k", 2), ("d", 3), ("c", 4), ("b", 5)]);
        let bytes = write(&map).unwrap();
        assert_eq!(read(&bytes), Ok(Wide { key: number, keys: 1, k: 2, d: 3, c: 4, b: 5 }));
        assert!((0..bytes.len()).all(|len| read::<Wide>(&bytes[..len]).is_err()));
    }
    for len in [1, 1000] {
        let mut bytes = write(&"ä".repeat(len)).unwrap();
        *bytes.last_mut().unwrap() = b'a';
        assert!(read::<String>(&bytes).unwrap_err().to_string().starts_with("invalid utf-8"));
    }
}

#[test]
fn values_that_differ_only_in_their_types_have_other_hashes_of_types() {
    #[derive(Serialize)]
    struct Unit;
    #[derive(Serialize)]
    struct Wrapper(u16);
    #[derive(Serialize)]
    struct Pair(u16, u16);
    #[derive(Serialize)]
    struct Fields {
        a: u16,
    }
    #[derive(Serialize)]
    #[serde(rename_all = "lowercase")]
    enum Variant {
        A,
        #[serde(rename = "a")]
        With(u16),
    }

    let values: &[&dyn erased_serde::Serialize] = &[
        &1_u16,
        &1_u32,
        &1_u64,
        &1_i8,
        &1_i16,
        &1_i32,
        &1_i64,
        &Some(1_u16),
        &Wrapper(1),
        &(),
        &Unit,
        &'a',
        &"a",
        &Variant::A,
        &(1_u16, 1_u16),
        &vec![1_u16, 1],
        &Pair(1, 1),
        &(Some(1_u16), 1_u16),
        &(1_u16, Some(1_u16)),
        &(Some("a"), "a"),
        &("a", Some("a")),
        &Fields { a: 1 },
        &BTreeMap::from([("a", 1_u16)]),
        &Variant::With(1),
    ];
    fn print(value: &impl Serialize) -> (u64, bytes::BytesMut) {
        let mut bytes = bytes::BytesMut::new();
        (write::write_to(value, &mut bytes, DEPTH_MAX).unwrap().types, bytes)
    }
    assert_eq!(HashSet::<_>::from_iter(values.iter().map(print)).len(), values.len());
    assert_ne!(print(&vec![1_u8]), print(&HashSet::from([1_u8])));
    assert_ne!(print(&1_u128), print(&1_i128));
}
