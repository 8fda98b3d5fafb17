//! Collecting into a `BTreeMap` or `BTreeSet` without a sort.
//!
//! `collect()` sorts its items first, and the compiler generates that sort anew for each iterator: some 7 kB of machine code.
//! Insertion is generated once for each type of key and value.

use std::collections::{BTreeMap, BTreeSet};

/// A `BTreeMap` or a `BTreeSet`.
pub trait BTree<Item>: Default {
    fn add(&mut self, item: Item);
}

impl<K: Ord, V> BTree<(K, V)> for BTreeMap<K, V> {
    fn add(&mut self, (key, value): (K, V)) {
        self.insert(key, value);
    }
}

impl<T: Ord> BTree<T> for BTreeSet<T> {
    fn add(&mut self, item: T) {
        self.insert(item);
    }
}

/// Takes the place of `collect()` for B-trees.
pub trait IntoBTree: IntoIterator + Sized {
    /// Inserts all items. Of equal keys the last value stays, as with `collect()`.
    fn into_btree<B: BTree<Self::Item>>(self) -> B {
        let mut tree = B::default();
        for item in self {
            tree.add(item);
        }
        tree
    }
}

impl<I: IntoIterator> IntoBTree for I {}

#[cfg(test)]
mod tests {
    use super::{BTreeMap, IntoBTree};

    #[test]
    fn the_result_is_that_of_collect() {
        let items = [(2, 'a'), (1, 'b'), (2, 'c')];
        assert_eq!(items.into_btree::<BTreeMap<_, _>>(), BTreeMap::from(items));
    }
}
