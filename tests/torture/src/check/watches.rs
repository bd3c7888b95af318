//! Checks the watchers' events against the cluster's history: every change is delivered exactly
//! once, in revision order, and nothing else is delivered.

use std::collections::HashMap;

use super::{Replay, Report, same};
use crate::history::{Key, Names, Seen};
use crate::workload::WatchLog;

pub fn check(names: &Names, replay: &Replay, all: &[WatchLog], report: &mut Report) {
    for received in all {
        check_one(names, replay, received, report);
    }
}

fn check_one(names: &Names, replay: &Replay, received: &WatchLog, report: &mut Report) {
    for pair in received.events.windows(2).filter(|pair| pair[0].0 > pair[1].0) {
        report.violation("watch-out-of-order", format!("{} before {}", pair[0].0, pair[1].0));
    }
    let mut events: HashMap<(Key, u64), Option<Seen>> = HashMap::new();
    for (revision, key, seen) in &received.events {
        if events.insert((*key, *revision), *seen).is_some() {
            let text = format!("{} at {revision}", names.key_name(*key));
            report.violation("watch-told-twice", text);
        }
    }
    if !replay.complete {
        return;
    }
    let missed = |revision: u64| {
        let in_gap = received.gaps.iter().any(|(first, last)| (*first..=*last).contains(&revision));
        revision <= received.reached && !in_gap
    };
    for (key, changes) in &replay.keys {
        for (revision, seen) in changes {
            let name = || format!("{} at {revision}", names.key_name(*key));
            match events.remove(&(*key, *revision)) {
                Some(event) if same(event, *seen) => {}
                Some(event) => {
                    let text = format!("{}: {event:?}, but it was {seen:?}", name());
                    report.violation("watch-told-wrongly", text);
                }
                None if missed(*revision) => report.violation("watch-missed", name()),
                None => {}
            }
        }
    }
    for ((key, revision), event) in events.iter().filter(|((_, at), _)| *at <= replay.last) {
        let text = format!("{} at {revision}: {event:?}", names.key_name(*key));
        report.violation("watch-told-of-nothing", text);
    }
}
