//! An external merge sort of fixed-size records, with which a bulk redrive sorts more jobs than fit in memory.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::{self, File};
use std::io::{self, BufWriter, Seek, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

/// The number of records that are sorted in memory and then written to disk as one run.
const RUN_RECORDS: usize = 50_000;

/// A priority queue of records of `N` numbers. Its memory holds one incomplete run, and one record of each written run.
/// It blocks on the disk, and must be discarded after an error.
#[derive(Default)]
pub(super) struct Sorter<const N: usize> {
    unwritten: BinaryHeap<Reverse<[u128; N]>>,
    /// The smallest remaining record of each written run, with the start and end offsets of the rest of that run.
    heads: BinaryHeap<Reverse<([u128; N], u64, u64)>>,
    file: Option<File>,
}

impl<const N: usize> Sorter<N> {
    /// Adds a record. The first complete run creates a temporary file in `dir`.
    pub(super) fn push(&mut self, dir: &Path, record: [u128; N]) -> io::Result<()> {
        self.unwritten.push(Reverse(record));
        if self.unwritten.len() < RUN_RECORDS {
            return Ok(());
        }
        let file = self.file.take().map_or_else(|| unlinked_file(dir), Ok)?;
        let mut writer = BufWriter::new(file);
        let start = writer.stream_position()?;
        while let Some(Reverse(record)) = self.unwritten.pop() {
            writer.write_all(record.map(u128::to_le_bytes).as_flattened())?;
        }
        let end = writer.stream_position()?;
        self.file = Some(writer.into_inner()?);
        self.read_head(start, end)
    }

    /// Returns the smallest record.
    pub(super) fn peek(&self) -> Option<[u128; N]> {
        let written = self.heads.peek().map(|Reverse((record, ..))| *record);
        let unwritten = self.unwritten.peek().map(|Reverse(record)| *record);
        written.into_iter().chain(unwritten).min()
    }

    /// Removes and returns the smallest record.
    pub(super) fn pop(&mut self) -> io::Result<Option<[u128; N]>> {
        let smallest = self.peek();
        if self.unwritten.peek().copied() == smallest.map(Reverse) {
            self.unwritten.pop();
        } else if let Some(Reverse((_, start, end))) = self.heads.pop() {
            self.read_head(start, end)?;
        }
        Ok(smallest)
    }

    fn read_head(&mut self, start: u64, end: u64) -> io::Result<()> {
        if let Some(file) = self.file.as_ref().filter(|_| start < end) {
            let mut bytes = [[0_u8; 16]; N];
            file.read_exact_at(bytes.as_flattened_mut(), start)?;
            let rest = start + size_of_val(&bytes) as u64;
            self.heads.push(Reverse((bytes.map(u128::from_le_bytes), rest, end)));
        }
        Ok(())
    }
}

/// Creates a file whose space is freed when it is closed, even if the process crashes.
fn unlinked_file(dir: &Path) -> io::Result<File> {
    static CREATED: AtomicU64 = AtomicU64::new(0);
    let path = dir.join(format!("redrive-{}.tmp", CREATED.fetch_add(1, Ordering::Relaxed)));
    let file = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .open(&path)?;
    fs::remove_file(path)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shuffled_records_are_sorted_in_bounded_memory() {
        let (mut sorter, dir) = (Sorter::default(), std::env::temp_dir());
        let count = 2 * RUN_RECORDS as u128 + 3;
        for number in (0..count).map(|number| number * 7_919 % count) {
            sorter.push(&dir, [number, !number]).unwrap();
        }
        assert_eq!((sorter.unwritten.len(), sorter.heads.len()), (3, 2));
        for number in 0..count {
            assert_eq!(sorter.pop().unwrap(), Some([number, !number]));
        }
        assert_eq!(sorter.pop().unwrap(), None);
    }
}
