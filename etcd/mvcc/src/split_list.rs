//! A sorted list that grows without copying all of its items.

/// How many items a sublist has. A single vector of 65 536 changes would block the store for 3 ms when it grows.
const SUBLIST_ITEMS: usize = if cfg!(test) { 3 } else { 1024 };

#[derive(Debug)]
pub(crate) struct SplitList<T> {
    full: Vec<Vec<T>>,
    /// The sublist with the newest items. This sublist is empty only if the whole list is empty.
    last: Vec<T>,
}

impl<T> Default for SplitList<T> {
    fn default() -> Self {
        Self { full: Vec::new(), last: Vec::new() }
    }
}

impl<T> SplitList<T> {
    pub(crate) fn push(&mut self, item: T) {
        if self.last.len() == SUBLIST_ITEMS {
            self.full.push(std::mem::replace(&mut self.last, Vec::with_capacity(SUBLIST_ITEMS)));
        }
        self.last.push(item);
    }

    pub(crate) const fn len(&self) -> usize {
        self.full.len() * SUBLIST_ITEMS + self.last.len()
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.last.is_empty()
    }

    pub(crate) fn last(&self) -> Option<&T> {
        self.last.last()
    }

    /// Skips the leading items for which `is_before` holds, by binary search. Returns the other items.
    pub(crate) fn after(&self, is_before: impl Fn(&T) -> bool) -> impl Iterator<Item = &T> {
        let mut sublist = self.full.partition_point(|it| it.last().is_some_and(&is_before));
        let first = self.full.get(sublist).unwrap_or(&self.last);
        let mut items = first[first.partition_point(is_before)..].iter();
        std::iter::from_fn(move || {
            if items.len() == 0 && sublist < self.full.len() {
                sublist += 1;
                items = self.full.get(sublist).unwrap_or(&self.last).iter();
            }
            items.next()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_each_tail_at_each_length() {
        let mut list = SplitList::default();
        for len in 0..4 * SUBLIST_ITEMS {
            assert_eq!((list.len(), list.last().copied()), (len, len.checked_sub(1)));
            assert!((0..=len).all(|first| list.after(|it| *it < first).copied().eq(first..len)));
            list.push(len);
        }
    }
}
