//! Rewords advice that names options of `chainfire serve`.
//!
//! It works on text because many of these messages come from other members, of any release.

/// Each phrase and its replacement, applied in this order.
const PHRASES: &[(&str, &str)] = &[
    ("--join lists client addresses", "--initial-cluster lists peer URLs"),
    ("--join lists", "--initial-cluster lists"),
    ("in --join", "in --initial-cluster"),
    ("see --join", "see --initial-cluster"),
    (
        "start it with --join",
        "run 'etcdctl member add', then start it with --initial-cluster-state=existing",
    ),
    ("--join", "--initial-cluster-state=existing, after 'etcdctl member add'"),
    (
        "or correct --initial-cluster",
        "correct --initial-cluster and its token, or join with --initial-cluster-state=existing",
    ),
    ("leave --tls-ca out", "give that member an http URL"),
    ("--tls-ca, for a node 'ca'", "--trusted-ca-file or --peer-trusted-ca-file"),
    ("--tls-cert FILE and --tls-key FILE", "--peer-cert-file and --peer-key-file"),
    ("see the section [tls]", "use https URLs"),
    ("'chainfire user add'", "'etcdctl user add'"),
];

pub(super) fn reword(mut text: String) -> String {
    // Its argument is a node ID, which need not be the member ID.
    if let Some((before, rest)) = text.split_once("'chainfire member remove")
        && let Some((_, after)) = rest.split_once('\'')
    {
        text = format!("{before}'etcdctl member remove'{after}");
    }
    PHRASES.iter().fold(text, |text, (ours, etcds)| text.replace(ours, etcds))
}

#[cfg(test)]
mod tests {
    use super::super::flags::treatment;
    use super::*;
    use crate::net::TlsError;
    use crate::node::{ExitReason, JoinError};
    use crate::rpc::transport::Refusal;

    #[test]
    fn advice_names_only_etcds_flags() {
        let messages: [&dyn ToString; 10] = [
            &ExitReason::Removed,
            &ExitReason::OtherClusterKey,
            &JoinError::NoResponse(String::new()),
            &JoinError::NotThere(String::new()),
            &JoinError::Nonsense(String::new()),
            &Refusal::OtherIncarnation { node_id: 1 },
            &Refusal::StaleStart { node_id: 1, counter: 1 },
            &TlsError::NotTls,
            &TlsError::UnknownIssuer,
            &TlsError::CertificateWanted,
        ];
        for message in messages.map(|it| reword(it.to_string())) {
            let mut flags =
                message.split([' ', '(', ')', '=', ',']).filter_map(|it| it.strip_prefix("--"));
            assert!(flags.all(|flag| treatment(flag).is_some()), "{message}");
        }
    }
}
