//! The order in which waiting requests are served: weighted fair queuing on three levels.
//!
//! Clients take turns, so that each is served the same total cost. The connections of a client
//! divide its turns in the same way, and so do the size classes of a connection. A small request
//! therefore passes large ones on every level, and a large one is never starved.
//!
//! Must not know: what is waited for, or any clock.

use std::collections::{BTreeMap, BTreeSet};

/// The place of an item: its client, its connection, its size class and its number.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ticket([u64; 4]);

/// How much of the queue stays behind an item that cannot be served yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Blocks {
    All,
    Client,
    Connection,
    SizeClass,
}

pub(super) struct FairQueue<T> {
    root: Flow<T>,
    last_number: u64,
}

impl<T> FairQueue<T> {
    pub(super) const fn new() -> Self {
        Self {
            root: Flow::new(0),
            last_number: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.root.children.is_empty()
    }

    pub(super) fn push(&mut self, client: u64, connection: u64, cost: u64, item: T) -> Ticket {
        let cost = cost.max(1);
        let size_class = u64::from(cost.ilog2() / 2);
        self.last_number += 1;
        let number = self.last_number;
        let path = [client, connection, size_class];
        let insert = |items: &mut Items<T>| items.insert(number, (cost, item));
        self.root.change(&path, 0, insert);
        Ticket([client, connection, size_class, number])
    }

    /// Removes an item without serving it. Returns `None` if it has been served.
    pub(super) fn remove(&mut self, Ticket([path @ .., number]): Ticket) -> Option<T> {
        let removed = self.root.change(&path, 0, |items| items.remove(&number));
        removed.map(|(_, item)| item)
    }

    /// Offers the items to `serve` in their fair order, and removes the first that it accepts.
    pub(super) fn pop(&mut self, mut serve: impl FnMut(&mut T) -> Result<(), Blocks>) -> Option<T> {
        let mut path = [0; 3];
        let cost = self.root.find(0, &mut path, &mut serve).ok()?;
        let (_, (_, item)) = self.root.change(&path, cost, Items::pop_first)?;
        Some(item)
    }
}

/// The items of a size class with their costs, by their numbers.
type Items<T> = BTreeMap<u64, (u64, T)>;

/// The whole queue, a client, a connection or a size class. Only the last has items.
struct Flow<T> {
    items: Items<T>,
    children: BTreeMap<u64, Self>,
    /// The children by the virtual time at which their next item would be finished.
    order: BTreeSet<(u64, u64)>,
    /// The virtual time: the cost that each child has been entitled to so far.
    now: u64,
    /// The parent's virtual time up to which this flow has been served.
    served: u64,
}

impl<T> Flow<T> {
    const fn new(served: u64) -> Self {
        Self {
            items: BTreeMap::new(),
            children: BTreeMap::new(),
            order: BTreeSet::new(),
            now: 0,
            served,
        }
    }

    fn next_cost(&self) -> Option<u64> {
        match self.order.first() {
            Some((_, key)) => self.children[key].next_cost(),
            None => self.items.values().next().map(|(cost, _)| *cost),
        }
    }

    /// Edits the items at `path`, and charges `cost` to each flow on the way.
    fn change<R>(&mut self, path: &[u64], cost: u64, edit: impl FnOnce(&mut Items<T>) -> R) -> R {
        let Some((&key, rest)) = path.split_first() else {
            return edit(&mut self.items);
        };

        // The edit can change the child's place in the order, so take it out first.
        let siblings = self.children.len() as u64;
        let child = self.children.entry(key).or_insert(Self::new(self.now));
        if let Some(next) = child.next_cost() {
            self.order.remove(&(child.served + next, key));
        }

        let result = child.change(rest, cost, edit);
        if cost > 0 {
            self.now += cost.div_ceil(siblings);
            // A flow that was passed over must not save up turns.
            child.served = (child.served + cost).max(self.now);
        }

        // Put the child back at its new place, or forget it if it is empty.
        match child.next_cost() {
            Some(next) => drop(self.order.insert((child.served + next, key))),
            None => drop(self.children.remove(&key)),
        }
        result
    }

    /// Returns the cost of the first item that `serve` accepts, and writes its place to `path`.
    fn find(
        &mut self,
        depth: usize,
        path: &mut [u64; 3],
        serve: &mut impl FnMut(&mut T) -> Result<(), Blocks>,
    ) -> Result<u64, Blocks> {
        // A size class offers only its oldest item.
        if let Some((cost, item)) = self.items.values_mut().next() {
            return serve(item).map(|()| *cost);
        }

        for (_, key) in &self.order {
            path[depth] = *key;
            let child = self
                .children
                .get_mut(key)
                .expect("only children are ordered");
            match child.find(depth + 1, path, serve) {
                // `Blocks` is ordered by depth. If at most this child is blocked, try the next.
                Err(blocks) if blocks as usize > depth => {}
                found => return found,
            }
        }

        // Every child is blocked. Report the narrowest block, so that the parent tries its others.
        Err(Blocks::SizeClass)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next(queue: &mut FairQueue<char>, count: usize) -> String {
        (0..count).filter_map(|_| queue.pop(|_| Ok(()))).collect()
    }

    #[test]
    fn client_gains_nothing_from_more_connections() {
        let mut queue = FairQueue::new();
        for connection in 0..100 {
            queue.push(1, connection, 1000, 'a');
        }
        assert_eq!(next(&mut queue, 2), "aa");
        for _ in 0..3 {
            queue.push(2, 100, 1000, 'b');
        }
        assert_eq!(next(&mut queue, 8), "abababaa");
    }

    #[test]
    fn clients_are_served_equal_costs() {
        let mut queue = FairQueue::new();
        for _ in 0..1000 {
            queue.push(1, 1, 4000, 'a');
            queue.push(2, 2, 1000, 'b');
        }
        let large = next(&mut queue, 500).matches('a').count();
        assert!((99..=101).contains(&large), "{large}");
    }

    #[test]
    fn small_request_passes_large_ones_on_every_level() {
        let mut queue = FairQueue::new();
        for number in 0..400 {
            queue.push(1, number % 20, 500_000, 'L');
        }
        for (client, connection) in [(1, 19), (1, 20), (2, 21)] {
            assert_eq!(next(&mut queue, 3), "LLL");
            queue.push(client, connection, 500, 's');
            assert_eq!(next(&mut queue, 1), "s");
        }
    }

    #[test]
    fn large_request_is_not_starved_by_a_series_of_new_clients() {
        let mut queue = FairQueue::new();
        queue.push(0, 0, 10_000, 'L');
        let passed = (1..100).position(|client| {
            queue.push(client, client, 1000, 's');
            next(&mut queue, 1) == "L"
        });
        assert_eq!(passed, Some(18));
    }

    #[test]
    fn item_that_must_wait_blocks_only_the_stated_part_of_the_queue() {
        let cases = [
            (Blocks::SizeClass, Some('b')),
            (Blocks::Connection, Some('c')),
            (Blocks::Client, Some('d')),
            (Blocks::All, None),
        ];
        for (blocks, expected) in cases {
            let mut queue = FairQueue::new();
            queue.push(1, 1, 1, 'a');
            queue.push(1, 1, 100, 'b');
            queue.push(1, 2, 100, 'c');
            queue.push(2, 3, 100, 'd');
            let served = queue.pop(|item| if *item == 'a' { Err(blocks) } else { Ok(()) });
            assert_eq!(served, expected);
        }
    }

    #[test]
    fn removed_item_leaves_nothing_behind() {
        let mut queue = FairQueue::new();
        let ticket = queue.push(1, 2, 3, 'a');
        assert_eq!(queue.remove(ticket), Some('a'));
        assert_eq!(queue.remove(ticket), None);
        assert!(queue.is_empty());
    }
}
