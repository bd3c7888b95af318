//! The fuzz target's entry point into the audit log's readers. Compiled for fuzzing only.

use std::path::Path;

use super::chain::{Chain, ChainVerifier};
use super::file::AuditFile;
use super::tail::{self, AuditQuery};
use crate::config::AuditConfig;
use crate::types::audit::{AuditFilter, AuditKind, AuditSearch};

/// Reads bytes as `audit verify`, the console and a starting node do. `path` is overwritten.
pub fn audit_log(bytes: &[u8], path: &Path) {
    if let Err(broken) = ChainVerifier::default().read(path, bytes).expect("memory is readable") {
        assert!(!broken.to_string().contains('\n'));
    }
    std::fs::write(path, bytes).expect("a writable file");
    let middle = Some(bytes.len() as u64 / 2);
    for query in [AuditQuery::Before(None), AuditQuery::Before(middle), AuditQuery::Revision(2)] {
        assert!(tail::read(path, query, 3).expect("a readable file").lines.len() <= 3);
    }
    for filter in [AuditFilter::Text("put".to_owned()), AuditFilter::Revision(2)] {
        let search = AuditSearch { kind: AuditKind::Changes, filter, before: None, lines_max: 3 };
        assert!(super::search::step(path, &search).expect("a readable file").lines.len() <= 3);
    }
    let mut file = AuditFile::open(path.to_owned(), &AuditConfig::default(), &Default::default())
        .expect("a file");
    file.last_line().expect("a readable file");
    let left = std::fs::read(path).expect("a readable file");
    assert!(left.last().is_none_or(|last| *last == b'\n'), "the next line would be damaged");
}

/// A line from before the chain, and three chained ones.
pub fn seeds() -> Vec<Vec<u8>> {
    let mut chain = Chain::default();
    let mut text = "{\"time\":\"\"}\n".to_owned();
    for revision in 1..=3 {
        let begin = text.len();
        text.push_str(&format!("{{\"time\":\"\",\"action\":\"put\",\"revision\":{revision}"));
        chain = chain.close(&mut text, begin);
    }
    vec![text.into_bytes()]
}
