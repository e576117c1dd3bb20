//! Nests derived types at run time, so that each is compiled only once.
//!
//! A derived type has a [`Slot`] where another type would be. The slot passes all calls of serde on to the drawn type.

use super::kinds::{LEAVES, PARENTS};
use fastrand::Rng;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::cell::RefCell;
use std::fmt::{self, Debug};
use std::rc::Rc;

pub(super) trait Value: Debug + erased_serde::Serialize {}

impl<T: Debug + Serialize> Value for T {}

/// A Rust type. The second and third fields make a value of it.
pub(super) struct Kind {
    pub(super) name: &'static str,
    pub(super) draw: fn(&mut Rng) -> Rc<dyn Value>,
    pub(super) read: fn(&mut dyn erased_serde::Deserializer<'_>) -> Read,
}

type Read = Result<Rc<dyn Value>, erased_serde::Error>;

/// A kind, and the types of its two slots. A leaf has none.
pub(super) struct Type(&'static Kind, Vec<Rc<Self>>);

thread_local! {
    /// The types of the slots of the value that is being drawn or read.
    static SLOTS: RefCell<Vec<Rc<Type>>> = RefCell::default();
}

impl Type {
    /// Draws a type. From now on `Slot<0>` is that type, on this thread.
    pub(super) fn draw_root(random: &mut Rng) -> Rc<Self> {
        let depth = random.u8(1..=4);
        let root = Self::draw(random, depth);
        SLOTS.set(vec![root.clone()]);
        root
    }

    fn draw(random: &mut Rng, depth: u8) -> Rc<Self> {
        if depth == 0 {
            return Rc::new(Self(&LEAVES[random.usize(..LEAVES.len())], Vec::new()));
        }
        let other_depth = random.u8(..depth);
        let mut slots = [depth - 1, other_depth].map(|depth| Self::draw(random, depth));
        random.shuffle(&mut slots);
        Rc::new(Self(&PARENTS[random.usize(..PARENTS.len())], slots.into()))
    }
}

impl Debug for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut tuple = f.debug_tuple(self.0.name);
        self.1.iter().fold(&mut tuple, |tuple, slot| tuple.field(slot)).finish()
    }
}

#[derive(Clone)]
pub(super) struct Slot<const N: usize>(Rc<dyn Value>);

impl<const N: usize> Slot<N> {
    pub(super) fn draw(random: &mut Rng) -> Self {
        Self(Self::enter(|kind| (kind.draw)(random)))
    }

    fn enter<T>(work: impl FnOnce(&Kind) -> T) -> T {
        let inner = SLOTS.with_borrow(|slots| slots[N].clone());
        let outer = SLOTS.replace(inner.1.clone());
        let result = work(inner.0);
        SLOTS.set(outer);
        result
    }
}

impl<const N: usize> Debug for Slot<N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<const N: usize> Serialize for Slot<N> {
    fn serialize<S: Serializer>(&self, writer: S) -> Result<S::Ok, S::Error> {
        erased_serde::serialize(&*self.0, writer)
    }
}

impl<'a, const N: usize> Deserialize<'a> for Slot<N> {
    fn deserialize<D: Deserializer<'a>>(reader: D) -> Result<Self, D::Error> {
        let mut reader = <dyn erased_serde::Deserializer<'_>>::erase(reader);
        Self::enter(|kind| (kind.read)(&mut reader)).map(Self).map_err(D::Error::custom)
    }
}
