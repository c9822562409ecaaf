//! Writes a file with its mutants.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::mutate::{Part, Site};

/// A range of generated code and its mutants, used to attribute compiler errors to mutants.
#[derive(Debug)]
pub struct Segment {
    /// The byte range in the generated file.
    pub range: Range<usize>,
    /// The ids of the mutants that the range was generated for.
    pub mutants: Vec<u32>,
}

/// Returns the source with all mutants except `dropped` inserted, and the range of generated code that belongs to each
/// mutant.
pub fn write(source: &str, sites: &[Site], dropped: &BTreeSet<u32>) -> (String, Vec<Segment>) {
    let mut writer = Writer {
        source,
        sites,
        dropped,
        text: String::with_capacity(4 * source.len()),
        segments: Vec::new(),
    };
    writer.copy(0..source.len(), 0);
    (writer.text, writer.segments)
}

struct Writer<'a> {
    source: &'a str,
    /// The source ranges that contain mutants, in source order, with outer ranges before nested ones.
    sites: &'a [Site],
    dropped: &'a BTreeSet<u32>,
    text: String,
    segments: Vec<Segment>,
}

impl Writer<'_> {
    /// Copies a range of the source to the output, inserting the mutants of the mutation sites within it, starting with
    /// the site at index `next`. Returns the index of the first site after the range.
    fn copy(&mut self, range: Range<usize>, mut next: usize) -> usize {
        let mut at = range.start;
        while let Some(site) = self.sites.get(next).filter(|site| site.range.end <= range.end) {
            let mutants = self.mutants(site);
            if mutants.is_empty() {
                next += 1;
                continue;
            }
            self.text.push_str(&self.source[at..site.range.start]);
            at = site.range.end;
            let start = self.text.len();
            next = self.site(next);
            let range = start..self.text.len();
            self.segments.push(Segment { range, mutants });
        }
        self.text.push_str(&self.source[at..range.end]);
        next
    }

    fn site(&mut self, number: usize) -> usize {
        let sites = self.sites;
        let mut next = number + 1;
        for part in &sites[number].parts {
            match part {
                Part::Text(text) => self.text.push_str(text),
                Part::Source(range) => next = self.copy(range.clone(), next),
                Part::Mutant(id, _) if self.dropped.contains(id) => {}
                Part::Mutant(id, text) => {
                    let start = self.text.len();
                    self.text.push_str(text);
                    self.segments.push(Segment {
                        range: start..self.text.len(),
                        mutants: vec![*id],
                    });
                }
            }
        }
        next
    }

    fn mutants(&self, site: &Site) -> Vec<u32> {
        let ids = site.parts.iter().filter_map(|part| match part {
            Part::Mutant(id, _) => Some(*id),
            _ => None,
        });
        ids.filter(|id| !self.dropped.contains(id)).collect()
    }
}
