use super::*;
use std::collections::{BTreeMap, HashMap};

/// Defines the messages of one version of a program. The versions differ in the variants of `Op`.
macro_rules! version {
    ($name:ident: $($variant:ident = $number:literal),*) => {
        mod $name {
            use super::*;

            #[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
            pub(super) enum Op {
                $($variant = $number),*
            }

            #[derive(Clone, PartialEq, prost::Oneof)]
            pub(super) enum Kind {
                #[prost(enumeration = "Op", tag = "6")]
                Op(i32),
                #[prost(int32, tag = "7")]
                Number(i32),
            }

            #[derive(Clone, PartialEq, prost::Message)]
            pub(super) struct Command {
                #[prost(enumeration = "Op", tag = "1")]
                pub(super) plain: i32,
                #[prost(enumeration = "Op", optional, tag = "2")]
                pub(super) maybe: Option<i32>,
                #[prost(enumeration = "Op", repeated, tag = "3")]
                pub(super) packed: Vec<i32>,
                #[prost(enumeration = "Op", repeated, packed = "false", tag = "4")]
                pub(super) listed: Vec<i32>,
                #[prost(map = "string, enumeration(Op)", tag = "5")]
                pub(super) named: HashMap<String, i32>,
                #[prost(oneof = "Kind", tags = "6, 7")]
                pub(super) kind: Option<Kind>,
                #[prost(message, repeated, tag = "8")]
                pub(super) inner: Vec<Command>,
                #[prost(btree_map = "int32, message", tag = "9")]
                pub(super) numbered: BTreeMap<i32, Command>,
                #[prost(group, repeated, tag = "10")]
                pub(super) group: Vec<Command>,
                #[prost(int32, tag = "11")]
                pub(super) number: i32,
                #[prost(int32, repeated, tag = "12")]
                pub(super) numbers: Vec<i32>,
                #[prost(bytes = "vec", tag = "13")]
                pub(super) data: Vec<u8>,
                #[prost(string, tag = "14")]
                pub(super) text: String,
                #[prost(bool, tag = "15")]
                pub(super) flag: bool,
                #[prost(fixed32, repeated, tag = "16")]
                pub(super) fixed: Vec<u32>,
                #[prost(sint64, tag = "17")]
                pub(super) signed: i64,
                #[prost(double, tag = "18")]
                pub(super) float: f64,
            }
        }
    };
}

version!(old: Put = 0, Get = 1);
version!(new: Put = 0, Get = 1, Delete = 2, Undo = -5);
version!(without_zero: Get = 1, Scan = 3);

/// Draws a message with one `new` value, if there is any. Also returns the name of its field.
fn draw(random: &mut fastrand::Rng, depth: u8, new: Option<i32>) -> (new::Command, &'static str) {
    // `data` and `text` contain an encoded unknown enum value. The format must not take them for nested messages.
    let mut it = new::Command {
        plain: random.i32(0..2),
        number: random.i32(..) >> random.u8(..32),
        numbers: vec![0, 2, random.i32(..)],
        data: vec![8, 2],
        text: "\x08\x02".into(),
        flag: random.bool(),
        fixed: vec![0x0208_0208],
        signed: random.i64(..),
        float: random.f64(),
        kind: Some(new::Kind::Number(2)),
        ..Default::default()
    };
    let op = new.unwrap_or(1);
    let place = random.u8(..if depth == 0 { 6 } else { 12 });
    let mut inner = |new| draw(random, depth - 1, new);
    let field = match place {
        0 => (it.plain = op, "plain").1,
        1 => (it.maybe = Some(op), "maybe").1,
        2 => (it.packed = vec![0, 1, op], "packed").1,
        3 => (it.listed = vec![1, op, 0], "listed").1,
        4 => (it.named = [("a".into(), 1), ("b".into(), op)].into(), "named").1,
        5 => (it.kind = Some(new::Kind::Op(op)), "kind").1,
        _ => {
            let (first, (second, field)) = (inner(None).0, inner(new));
            match place % 3 {
                0 => it.inner = vec![first, second],
                1 => it.numbered = [(2, first), (-7, second)].into(),
                _ => it.group = vec![first, second],
            }
            field
        }
    };
    (it, field)
}

fn receive<T: Message + Default + Debug + 'static>(sent: &impl Message) -> Result<T, String> {
    Prost::decode(sent.encode_to_vec().into()).map_err(|it| it.to_string())
}

#[test]
fn refuses_an_unknown_value_of_an_enum_in_any_place_and_nothing_else() {
    for seed in 0..400 {
        let mut random = fastrand::Rng::with_seed(seed);
        let (known, _) = draw(&mut random, 4, None);
        receive::<old::Command>(&known).unwrap();
        let (command, field) = draw(&mut random, 4, Some(if seed % 2 == 0 { 2 } else { -5 }));
        assert_eq!(receive::<new::Command>(&command).as_ref(), Ok(&command));
        let error = receive::<old::Command>(&command).unwrap_err();
        assert!(error.starts_with(&format!("unknown value of the enum in `{field}`")), "{error}");
    }
}

#[test]
fn the_sender_refuses_a_value_that_it_does_not_know_itself() {
    let coder = crate::format::Coder::of::<Prost>();
    let send = |plain| coder.encode_checked(&old::Command { plain, ..Default::default() });
    assert_eq!(send(1).unwrap(), [8, 1][..]);
    assert!(send(2).unwrap_err().to_string().starts_with("unknown value of the enum in `plain`"));
}

#[test]
fn finds_an_enum_without_the_value_zero() {
    let read = |op| {
        receive::<without_zero::Command>(&new::Command { maybe: Some(op), ..Default::default() })
    };
    assert!(read(1).is_ok() && read(3).is_ok() && read(2).is_err());
}

#[test]
fn refuses_an_unknown_value_in_a_tree_with_more_fields_than_a_thread_keeps() {
    let tree = |last| {
        let node = |left, right| new::Command {
            plain: 1,
            inner: vec![left],
            group: vec![right],
            ..Default::default()
        };
        let leaf = |plain| new::Command { plain, ..Default::default() };
        let grow =
            |(all, last): (new::Command, _), _| (node(all.clone(), all.clone()), node(all, last));
        (0..11).fold((leaf(1), leaf(last)), grow).1
    };
    receive::<old::Command>(&tree(1)).unwrap();
    receive::<old::Command>(&tree(2)).unwrap_err();
}

#[test]
fn a_known_type_costs_no_allocation() {
    let bytes = Bytes::from_static(&[8, 1, 11 << 3, 2]);
    let read = || drop::<old::Command>(Prost::decode(bytes.clone()).unwrap());
    read();
    assert_eq!(allocation_counter::measure(read).count_total, 0);
}

#[derive(Clone, PartialEq, prost::Message)]
struct Key {
    #[prost(string, tag = "1")]
    key: String,
}

#[test]
fn refuses_a_new_field_once_it_is_used() {
    let read = |flag| receive::<Key>(&new::Command { flag, ..Default::default() });
    read(false).unwrap();
    assert!(read(true).unwrap_err().starts_with("unknown fields have 2 of its 2 bytes"));
}

#[test]
fn an_error_names_the_field_and_none_of_its_bytes() {
    // As a message, the field `inner` begins with an invalid key.
    let bytes = [8 << 3 | 2, 6, 0x81, 0x82, 0x83, 0x84, 0x85, 0x06];
    let error = <Prost as Format<old::Command>>::decode(bytes.to_vec().into()).unwrap_err();
    let name = type_name::<old::Command>();
    assert_eq!(error.to_string(), format!("invalid protobuf: InvalidKey in inner (in {name})"));
}

#[test]
fn a_debug_that_panics_on_a_probe_refuses_no_message() {
    #[derive(Clone, PartialEq, Message)]
    #[prost(skip_debug)]
    struct Login {
        #[prost(string, tag = "1")]
        token: String,
    }
    impl Debug for Login {
        fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str(&self.token[..10])
        }
    }
    receive::<Login>(&Login { token: "0123456789abc".into() }).unwrap();
}
