//! The demo's job kinds and the functions that implement them. The final verification calls the same functions.

use muster_client::Job;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// A job that reads a text file and computes its statistics.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct IndexFile {
    /// The path of the text file to index.
    pub path: String,
}

impl Job for IndexFile {
    const KIND: &'static str = "index-file";
    const QUEUE: &'static str = "index";
    type Output = FileIndex;
}

/// The word and line statistics and the hash of one text file, which are the output of an indexing job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileIndex {
    pub words: u64,
    pub lines: u64,
    /// The length of the longest line, in characters.
    pub longest_line: u64,
    /// The hash of the file, in hexadecimal.
    pub sha256: String,
}

impl FileIndex {
    pub fn of(text: &str) -> Self {
        Self {
            words: text.split_whitespace().count() as u64,
            lines: text.lines().count() as u64,
            longest_line: text.lines().map(|line| line.chars().count() as u64).max().unwrap_or(0),
            sha256: hex::encode(Sha256::digest(text)),
        }
    }
}

/// A job that merges the statistics of a folder's files after all of them are indexed. Its input is the output of its
/// parent jobs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MergeFolder {
    /// The name of the folder, with the part number if the folder is split.
    pub folder: String,
}

impl Job for MergeFolder {
    const KIND: &'static str = "merge-folder";
    const QUEUE: &'static str = "index";
    type Output = FolderIndex;
}

/// The combined statistics of a folder's files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FolderIndex {
    pub files: u64,
    pub words: u64,
    pub lines: u64,
    pub longest_line: u64,
    /// The SHA-256 hash of the concatenated hashes of the folder's files.
    pub sha256: String,
}

impl FolderIndex {
    pub fn of(files: &[FileIndex]) -> Self {
        let mut hash = Sha256::new();
        for file in files {
            hash.update(&file.sha256);
        }
        Self {
            files: files.len() as u64,
            words: files.iter().map(|file| file.words).sum(),
            lines: files.iter().map(|file| file.lines).sum(),
            longest_line: files.iter().map(|file| file.longest_line).max().unwrap_or(0),
            sha256: hex::encode(hash.finalize()),
        }
    }
}

/// A small job that is enqueued at a steady rate to reveal gaps in the cluster's acknowledgements.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Pulse {
    pub number: u64,
}

impl Job for Pulse {
    const KIND: &'static str = "pulse";
    type Output = u64;
}

impl Pulse {
    pub fn answer(&self) -> u64 {
        self.number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_index_counts_words_and_lines() {
        let index = FileIndex::of("one two\nthree  ärger\n\nx");
        assert_eq!((index.words, index.lines, index.longest_line), (5, 4, 12));
        assert_eq!(
            FileIndex::of("abc").sha256,
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
        );
        assert_eq!(FileIndex::of("").longest_line, 0);
    }

    #[test]
    fn folder_index_combines_file_indexes() {
        let files = [FileIndex::of("a b"), FileIndex::of("longer line\nz")];
        let folder = FolderIndex::of(&files);
        assert_eq!(
            (folder.files, folder.words, folder.lines, folder.longest_line),
            (2, 5, 3, 11)
        );
        let swapped = FolderIndex::of(&[files[1].clone(), files[0].clone()]);
        assert_ne!(folder.sha256, swapped.sha256, "the order matters");
    }
}
