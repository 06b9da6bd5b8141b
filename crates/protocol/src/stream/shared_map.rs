//! A sorted map whose clones share all unchanged nodes.
//!
//! Storage and actors clone the state of a stream whenever they load it or write a batch. The map
//! is a B+ tree of shared nodes: a clone takes constant time, and a change copies at most one
//! node of each level. Nodes are never rebalanced: they split when full, and go when empty.

use std::collections::HashSet;
use std::fmt;
use std::mem;
use std::sync::Arc;

/// Maximum number of entries of a leaf, and of children of a branch.
const WIDTH: usize = 32;
/// Number of entries by which a full node's capacity grows. Doubling it would leave a quarter of
/// the memory unused.
const GROWTH: usize = 4;

/// A sorted map with cheap clones.
#[derive(Clone)]
pub(super) struct SharedMap<K, V> {
    root: Node<K, V>,
    len: usize,
}

#[derive(Clone)]
enum Node<K, V> {
    /// Sorted entries.
    Leaf(Vec<(K, V)>),
    /// Children, each with a lower bound of its keys. The bound is greater than every key of the
    /// previous child. The first child also takes the keys below its bound.
    Branch(Vec<(K, Arc<Self>)>),
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, key: &K) -> Option<&V> {
        let mut node = &self.root;
        loop {
            match node {
                Node::Leaf(entries) => {
                    let at = entries.binary_search_by(|(at, _)| at.cmp(key)).ok()?;
                    return Some(&entries[at].1);
                }
                Node::Branch(children) => node = &children[child_of(children, key)].1,
            }
        }
    }

    /// The lowest key.
    pub(super) fn first_key(&self) -> Option<&K> {
        let mut node = &self.root;
        loop {
            match node {
                Node::Leaf(entries) => return entries.first().map(|(key, _)| key),
                Node::Branch(children) => node = &children[0].1,
            }
        }
    }

    /// Sets the value of a key; returns the previous value.
    pub(super) fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (previous, split) = self.root.insert(key, value);
        self.len += usize::from(previous.is_none());
        if let Some(right) = split {
            let left = mem::replace(&mut self.root, Node::Leaf(Vec::new()));
            self.root = Node::Branch(vec![left.into_child(), right.into_child()]);
        }
        previous
    }

    pub(super) fn remove(&mut self, key: &K) {
        self.len -= usize::from(self.root.remove(key));
        if self.len == 0 {
            *self = Self::default();
        }
    }

    /// All entries, sorted by key.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.leaves().flatten().map(|(key, value)| (key, value))
    }

    /// The entries that were added or changed since `earlier`, a clone of this map. Skips the nodes
    /// that both share.
    pub(super) fn changed_since(&self, earlier: &Self) -> impl Iterator<Item = (&K, &V)>
    where
        V: PartialEq,
    {
        let shared: HashSet<*const (K, V)> = earlier.leaves().map(|leaf| leaf.as_ptr()).collect();
        let changed = self.leaves().filter(move |leaf| !shared.contains(&leaf.as_ptr())).flatten();
        changed
            .map(|(key, value)| (key, value))
            .filter(|(key, value)| earlier.get(key) != Some(value))
    }

    fn leaves(&self) -> impl Iterator<Item = &Vec<(K, V)>> {
        let mut waiting = vec![&self.root];
        std::iter::from_fn(move || {
            loop {
                match waiting.pop()? {
                    Node::Leaf(entries) => return Some(entries),
                    Node::Branch(children) => {
                        waiting.extend(children.iter().rev().map(|(_, child)| &**child));
                    }
                }
            }
        })
    }
}

impl<K: Ord + Clone, V: Clone> Node<K, V> {
    /// Inserts an entry. Returns the previous value, and the new sibling if this node was split.
    fn insert(&mut self, key: K, value: V) -> (Option<V>, Option<Self>) {
        match self {
            Self::Leaf(entries) => match entries.binary_search_by(|(at, _)| at.cmp(&key)) {
                Ok(at) => (Some(mem::replace(&mut entries[at].1, value)), None),
                Err(at) => {
                    insert(entries, at, (key, value));
                    (None, split(entries, at).map(Self::Leaf))
                }
            },
            Self::Branch(children) => {
                let at = child_of(children, &key);
                let (previous, right) = Arc::make_mut(&mut children[at].1).insert(key, value);
                let Some(right) = right else { return (previous, None) };
                insert(children, at + 1, right.into_child());
                (previous, split(children, at + 1).map(Self::Branch))
            }
        }
    }

    /// Removes an entry, and the nodes that become empty. Returns whether the key existed.
    fn remove(&mut self, key: &K) -> bool {
        match self {
            Self::Leaf(entries) => {
                let found = entries.binary_search_by(|(at, _)| at.cmp(key));
                found.map(|at| entries.remove(at)).is_ok()
            }
            Self::Branch(children) => {
                let at = child_of(children, key);
                let existed = Arc::make_mut(&mut children[at].1).remove(key);
                if children[at].1.is_empty() {
                    children.remove(at);
                }
                existed
            }
        }
    }

    fn is_empty(&self) -> bool {
        match self {
            Self::Leaf(entries) => entries.is_empty(),
            Self::Branch(children) => children.is_empty(),
        }
    }

    fn into_child(self) -> (K, Arc<Self>) {
        let first = match &self {
            Self::Leaf(entries) => entries[0].0.clone(),
            Self::Branch(children) => children[0].0.clone(),
        };
        (first, Arc::new(self))
    }
}

/// Index of the child that contains `key`, if the key exists.
fn child_of<K: Ord, N>(children: &[(K, N)], key: &K) -> usize {
    children[1..].partition_point(|(first, _)| first <= key)
}

fn insert<T>(items: &mut Vec<T>, at: usize, item: T) {
    if items.len() == items.capacity() {
        items.reserve_exact(GROWTH);
    }
    items.insert(at, item);
}

/// Splits off the upper half of a node that is too large after an insertion. If keys arrive in
/// order, it splits off only the last one, so that nodes stay full.
fn split<T>(items: &mut Vec<T>, inserted: usize) -> Option<Vec<T>> {
    let in_order = inserted + 1 == items.len();
    let keeps = if in_order { WIDTH } else { WIDTH / 2 };
    (items.len() > WIDTH).then(|| items.split_off(keeps))
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self { root: Node::Leaf(Vec::new()), len: 0 }
    }
}

/// Compares the entries, because equal maps may have different nodes.
impl<K: Ord + Clone, V: Clone + PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

impl<K: Ord + Clone, V: Clone + Eq> Eq for SharedMap<K, V> {}

impl<K: Ord + Clone + fmt::Debug, V: Clone + fmt::Debug> fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn agree(map: &SharedMap<u16, usize>, model: &BTreeMap<u16, usize>) {
        assert_eq!(map.len(), model.len());
        assert!(map.iter().eq(model.iter()), "{map:?} is not {model:?}");
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn it_is_a_sorted_map_and_clones_are_independent(
            keys in prop::collection::vec(any::<u16>(), 0..3_000), clone_at in 0..3_000_usize,
        ) {
            let mut map = SharedMap::default();
            let mut model = BTreeMap::new();
            let mut earlier = None;
            for (nth, key) in keys.iter().enumerate() {
                if nth == clone_at {
                    earlier = Some((map.clone(), model.clone()));
                }
                prop_assert_eq!(map.insert(*key, nth), model.insert(*key, nth));
            }
            agree(&map, &model);
            if let Some((earlier, before)) = &earlier {
                let changed = model.iter().filter(|(key, value)| before.get(key) != Some(value));
                prop_assert!(map.changed_since(earlier).eq(changed));
            }
            for key in keys.iter().copied().chain([0, 7, u16::MAX]) {
                prop_assert_eq!(map.get(&key), model.get(&key));
            }
            if let Some((map, model)) = earlier {
                agree(&map, &model);
            }
            let mut sorted = SharedMap::default();
            model.iter().for_each(|(key, value)| assert!(sorted.insert(*key, *value).is_none()));
            prop_assert_eq!(sorted, map, "whatever the order was");
        }

        #[test]
        fn ranges_of_keys_can_be_removed_and_inserted_again(
            changes in prop::collection::vec((any::<bool>(), 0..1_500_u16, 0..1_500_u16), 0..6),
        ) {
            let mut map = SharedMap::default();
            let mut model = BTreeMap::new();
            for (nth, (inserts, from, count)) in changes.into_iter().enumerate() {
                let earlier = map.clone();
                let before = model.clone();
                for key in (from..from + count).rev() {
                    if inserts {
                        assert_eq!(map.insert(key, nth), model.insert(key, nth));
                    } else {
                        map.remove(&key);
                        model.remove(&key);
                    }
                }
                agree(&map, &model);
                agree(&earlier, &before);
                prop_assert_eq!(map.first_key(), model.keys().next());
            }
        }
    }

    #[test]
    fn keys_that_come_in_order_fill_their_nodes() {
        let mut map = SharedMap::default();
        (0..(WIDTH * WIDTH) as u32).for_each(|key| assert!(map.insert(key, ()).is_none()));
        let Node::Branch(children) = &map.root else { panic!("{map:?}") };
        assert_eq!(children.len(), WIDTH);
    }
}
