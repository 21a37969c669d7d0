//! A map that only grows, and whose readers take no lock.

use std::hash::{BuildHasher, Hash};
use std::sync::OnceLock;

use foldhash::fast::FixedState;

/// A binary tree, in which the bits of a key's hash choose the branches.
pub(super) struct Memo<K, V>(OnceLock<Box<Node<K, V>>>);

struct Node<K, V> {
    key: K,
    value: V,
    branches: [Memo<K, V>; 2],
}

impl<K, V> Default for Memo<K, V> {
    fn default() -> Self {
        Memo(OnceLock::new())
    }
}

impl<K: Copy + Eq + Hash, V> Memo<K, V> {
    /// The value for `key`. Only the first caller makes it.
    pub(super) fn get_or_make(&self, key: K, make: impl Fn() -> V) -> &V {
        let mut bits = FixedState::default().hash_one(key);
        let mut memo = self;
        loop {
            let node = memo.0.get_or_init(|| Box::new(Node { key, value: make(), branches: Default::default() }));
            if node.key == key {
                return &node.value;
            }
            memo = &node.branches[usize::from(bits & 1 == 1)];
            bits = bits.rotate_right(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_keeps_its_first_value() {
        let memo = Memo::default();
        for offset in [0, 1000] {
            for key in 0..100 {
                assert_eq!(*memo.get_or_make(key, || key + offset), key);
            }
        }
    }
}
