//! Draws indexes in random order, without repeats.

use foldhash::HashMap;

/// Up to this length, filling an array costs less than hashing the swaps of one UDP response.
const ARRAY_LENGTH_MAX: u16 = 16_384;

/// The numbers below a length, by a Fisher-Yates shuffle that makes one step for each number that is taken.
pub(super) struct Shuffle {
    next: usize,
    length: usize,
    order: Order,
    random: fastrand::Rng,
}

/// Which number is at each of the remaining positions.
enum Order {
    Array(Vec<u16>),
    /// Only the positions that hold another number than their own.
    Swaps(HashMap<usize, usize>),
}

impl Shuffle {
    pub(super) fn new(length: usize) -> Self {
        let order = match u16::try_from(length) {
            Ok(length @ ..=ARRAY_LENGTH_MAX) => Order::Array((0..length).collect()),
            _ => Order::Swaps(HashMap::default()),
        };
        Self { next: 0, length, order, random: fastrand::Rng::new() }
    }
}

impl Iterator for Shuffle {
    type Item = usize;

    #[inline]
    fn next(&mut self) -> Option<usize> {
        let next = self.next;
        if next == self.length {
            return None;
        }
        self.next += 1;

        let drawn = self.random.usize(next..self.length);
        Some(match &mut self.order {
            Order::Array(numbers) => {
                numbers.swap(next, drawn);
                numbers[next].into()
            }
            Order::Swaps(swaps) => {
                let displaced = swaps.remove(&next).unwrap_or(next);
                if drawn == next { displaced } else { swaps.insert(drawn, displaced).unwrap_or(drawn) }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn each_number_is_drawn_once() {
        let array_max = usize::from(ARRAY_LENGTH_MAX);
        for length in [0, 1, 100, array_max, array_max + 1, 70_000] {
            let mut numbers: Vec<usize> = Shuffle::new(length).collect();
            numbers.sort_unstable();
            assert!(numbers.into_iter().eq(0..length), "{length}");
        }
    }

    #[test]
    fn all_orders_are_equally_likely() {
        fastrand::seed(1);
        let mut counts = BTreeMap::<Vec<usize>, u32>::new();
        for _ in 0..24_000 {
            *counts.entry(Shuffle::new(4).collect()).or_default() += 1;
        }

        assert_eq!(counts.len(), 24);
        assert!(counts.values().all(|count| (850..1150).contains(count)), "{counts:?}");
    }
}
