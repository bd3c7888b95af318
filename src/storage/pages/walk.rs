//! Walking a tree of pages, and checking that it is complete.
//!
//! A walk covers the whole tree, or a part of it: from a key on, until a number of pages was read.
//! The branch pages that lead to the part are checked too.

use super::PageError;
use super::file::PageFile;
use super::meta::Tree;
use super::node::{Data, Node, nodes};
use super::page_set::PageSet;

/// The deepest tree that LMDB walks.
const DEPTH_MAX: usize = 32;

/// Receives the page number and the node of each record, in key order.
pub(super) type NodeVisitor<'a> = dyn FnMut(u64, &Node<'_>) -> Result<(), PageError> + 'a;

/// The inclusive lower bound and the exclusive upper bound of the keys in a page.
type Bounds<'a> = (Option<&'a [u8]>, Option<&'a [u8]>);

/// A walk over one tree.
pub(super) struct Walk<'a> {
    file: &'a PageFile,
    used: &'a mut PageSet,
    /// Whether keys are native-endian integers, as in the tree of free pages.
    pub(super) integer_keys: bool,
    /// Subtrees before this key are skipped.
    pub(super) from: Option<&'a [u8]>,
    /// The walk stops at the end of a leaf once it has read this many pages.
    pub(super) pages_max: u64,
    /// Whether a record had more overflow pages than it needs.
    pub(super) has_surplus: bool,
    found: TreeCounts,
}

/// The pages and records counted so far.
#[derive(Default)]
struct TreeCounts {
    branch_pages: u64,
    leaf_pages: u64,
    overflow_pages: u64,
    records: u64,
}

impl<'a> Walk<'a> {
    /// Creates a walk over a whole tree of `file`. It adds the pages that it visits to `used`.
    pub(super) fn new(file: &'a PageFile, used: &'a mut PageSet) -> Self {
        let found = TreeCounts::default();
        Self {
            file,
            used,
            integer_keys: false,
            from: None,
            pages_max: u64::MAX,
            has_surplus: false,
            found,
        }
    }

    /// Returns the number of pages read, not counting overflow pages.
    pub(super) fn pages_read(&self) -> u64 {
        self.found.branch_pages + self.found.leaf_pages
    }

    /// Walks the tree `name`. Returns the key to resume from if it stopped before the end.
    pub(super) fn tree(
        &mut self,
        name: &str,
        tree: &Tree,
        visit: &mut NodeVisitor<'_>,
    ) -> Result<Option<Vec<u8>>, PageError> {
        if let Some(root) = tree.root {
            let depth = usize::from(tree.depth);
            if depth == 0 || depth > DEPTH_MAX {
                let reason = "its tree's depth is invalid";
                return Err(PageError::Page { page: root, reason });
            }
            let next = self.page(root, depth, (None, None), visit)?;
            if next.is_some() || self.from.is_some() {
                return Ok(next);
            }
        }
        self.check_counts(name, tree)?;
        Ok(None)
    }

    fn check_counts(&self, name: &str, tree: &Tree) -> Result<(), PageError> {
        let found = &self.found;
        let counts = [
            ("branch pages", found.branch_pages, tree.branch_pages),
            ("leaf pages", found.leaf_pages, tree.leaf_pages),
            ("overflow pages", found.overflow_pages, tree.overflow_pages),
            ("records", found.records, tree.records),
        ];
        match counts.into_iter().find(|(_, found, expected)| found != expected) {
            None => Ok(()),
            Some((what, found, expected)) => {
                Err(PageError::Count { name: name.to_owned(), what, found, expected })
            }
        }
    }

    /// Checks a page and its descendants. Returns the key to resume from if it stopped early.
    fn page(
        &mut self,
        number: u64,
        depth: usize,
        bounds: Bounds<'_>,
        visit: &mut NodeVisitor<'_>,
    ) -> Result<Option<Vec<u8>>, PageError> {
        let mut bytes = Vec::new();
        self.file.page(number, &mut bytes)?;
        self.used.insert(number, 1)?;
        let nodes = nodes(&bytes, number)?;
        self.check_bounds(number, depth, bounds, &nodes)?;
        if depth > 1 {
            self.found.branch_pages += 1;
            return self.children(depth, bounds, &nodes, visit);
        }
        self.found.leaf_pages += 1;
        for node in &nodes {
            if let Data::Overflow { page, length } = node.data {
                let pages = self.file.overflow_pages(page, length)?;
                self.used.insert(page, pages)?;
                self.found.overflow_pages += pages;
                self.has_surplus |= pages > self.file.pages_needed(length);
            }
            self.found.records += 1;
            visit(number, node)?;
        }
        let is_enough = self.pages_read() >= self.pages_max;
        Ok(bounds.1.filter(|_| is_enough).map(<[u8]>::to_vec))
    }

    /// Checks the children of a branch page.
    fn children(
        &mut self,
        depth: usize,
        bounds: Bounds<'_>,
        nodes: &[Node<'_>],
        visit: &mut NodeVisitor<'_>,
    ) -> Result<Option<Vec<u8>>, PageError> {
        for (at, node) in nodes.iter().enumerate() {
            let Data::Child(child) = node.data else { continue };
            let first = if at == 0 { bounds.0 } else { Some(node.key) };
            let end = nodes.get(at + 1).map(|next| next.key).or(bounds.1);
            if self.from.zip(end).is_some_and(|(from, end)| !self.is_before(from, end)) {
                continue;
            }
            let next = self.page(child, depth - 1, (first, end), visit)?;
            if next.is_some() {
                return Ok(next);
            }
        }
        Ok(None)
    }

    /// Fails unless the page has the right kind for its depth, and its keys ascend within `bounds`.
    fn check_bounds(
        &self,
        number: u64,
        depth: usize,
        bounds: Bounds<'_>,
        nodes: &[Node<'_>],
    ) -> Result<(), PageError> {
        let corrupt = |reason| PageError::Page { page: number, reason };
        let is_branch = matches!(nodes.first(), Some(Node { data: Data::Child(_), .. }));
        if is_branch == (depth == 1) || nodes.is_empty() {
            return Err(corrupt("it is at the wrong depth of its tree"));
        }
        // The first key of a branch is ignored, because its child holds everything below the second
        // key.
        let keyed = &nodes[usize::from(is_branch)..];
        let ascends = keyed.is_sorted_by(|one, other| self.is_before(one.key, other.key));
        let is_within = |key: &[u8]| {
            bounds.0.is_none_or(|first| !self.is_before(key, first))
                && bounds.1.is_none_or(|end| self.is_before(key, end))
        };
        if !ascends || !keyed.iter().all(|node| is_within(node.key)) {
            return Err(corrupt("its keys are out of order"));
        }
        Ok(())
    }

    fn is_before(&self, one: &[u8], other: &[u8]) -> bool {
        if !self.integer_keys {
            return one < other;
        }
        let number = |key: &[u8]| key.first_chunk().map(|key| u64::from_ne_bytes(*key));
        number(one) < number(other)
    }
}
