//! The JSON output of commands, which is a stable interface, and the text output of a key-value
//! pair.

use std::io;

use serde::Serialize;

use super::escape::escaped;
use crate::cli::terminal::Terminal;
use crate::json::Base64;
use crate::types::{
    CompactResponse, DeleteRangeResponse, KeyValue, PutResponse, RangeResponse,
    TxnOperationResponse, TxnResponse,
};

/// Prints the key on one line and the value on the next.
pub(in crate::cli) fn print_pair(terminal: &mut Terminal, pair: &KeyValue) -> io::Result<()> {
    if let Some(object) = terminal.decoded(&pair.value) {
        terminal.line(escaped(&pair.key))?;
        return terminal.line(object);
    }
    terminal.key(&pair.key)?;
    terminal.line(&pair.value)
}

/// A key-value pair.
#[derive(Debug, Serialize)]
pub(in crate::cli) struct PairJson {
    key: Base64,
    value: Base64,
    create_revision: u64,
    mod_revision: u64,
    version: u64,
    lease: i64,
}

impl From<&KeyValue> for PairJson {
    fn from(pair: &KeyValue) -> Self {
        Self {
            key: Base64(pair.key.clone()),
            value: Base64(pair.value.clone()),
            create_revision: pair.create_revision,
            mod_revision: pair.mod_revision,
            version: pair.version,
            lease: pair.lease,
        }
    }
}

fn pairs(pairs: &[KeyValue]) -> Vec<PairJson> {
    pairs.iter().map(PairJson::from).collect()
}

/// The output of `get`.
#[derive(Debug, Serialize)]
pub(in crate::cli) struct RangeJson {
    revision: u64,
    count: u64,
    more: bool,
    kvs: Vec<PairJson>,
}

impl From<&RangeResponse> for RangeJson {
    fn from(response: &RangeResponse) -> Self {
        let &RangeResponse { revision, count, more, ref kvs } = response;
        Self { revision, count, more, kvs: pairs(kvs) }
    }
}

/// The output of `put`.
#[derive(Debug, Serialize)]
pub(in crate::cli) struct PutJson {
    revision: u64,
    prev_kv: Option<PairJson>,
}

impl From<&PutResponse> for PutJson {
    fn from(response: &PutResponse) -> Self {
        let prev_kv = response.prev_kv.as_ref().map(PairJson::from);
        Self { revision: response.revision, prev_kv }
    }
}

/// The output of `del`.
#[derive(Debug, Serialize)]
pub(in crate::cli) struct DeleteJson {
    revision: u64,
    deleted: u64,
    prev_kvs: Vec<PairJson>,
}

impl From<&DeleteRangeResponse> for DeleteJson {
    fn from(response: &DeleteRangeResponse) -> Self {
        let DeleteRangeResponse { revision, deleted, prev_kvs } = response;
        Self { revision: *revision, deleted: *deleted, prev_kvs: pairs(prev_kvs) }
    }
}

/// The output of `compact`.
#[derive(Debug, Serialize)]
pub(in crate::cli) struct CompactJson {
    revision: u64,
}

impl From<&CompactResponse> for CompactJson {
    fn from(response: &CompactResponse) -> Self {
        Self { revision: response.revision }
    }
}

/// The output of `txn`.
#[derive(Debug, Serialize)]
pub(in crate::cli) struct TxnJson {
    revision: u64,
    succeeded: bool,
    responses: Vec<ResponseJson>,
}

/// The response to one operation of a transaction, tagged with the operation's name.
#[derive(Debug, Serialize)]
#[serde(rename_all = "lowercase")]
enum ResponseJson {
    Get(RangeJson),
    Put(PutJson),
    Del(DeleteJson),
    Txn(TxnJson),
}

impl From<&TxnResponse> for TxnJson {
    fn from(response: &TxnResponse) -> Self {
        let one = |response: &TxnOperationResponse| match response {
            TxnOperationResponse::Range(response) => ResponseJson::Get(response.into()),
            TxnOperationResponse::Put(response) => ResponseJson::Put(response.into()),
            TxnOperationResponse::DeleteRange(response) => ResponseJson::Del(response.into()),
            TxnOperationResponse::Txn(response) => ResponseJson::Txn(response.into()),
        };
        Self {
            revision: response.revision,
            succeeded: response.succeeded,
            responses: response.responses.iter().map(one).collect(),
        }
    }
}

/// The size of a node's database file before and after `defragment`.
#[derive(Debug, Serialize)]
pub(in crate::cli) struct DefragmentedJson<'a> {
    pub(in crate::cli) endpoint: &'a str,
    pub(in crate::cli) name: &'a str,
    pub(in crate::cli) before_bytes: u64,
    pub(in crate::cli) after_bytes: u64,
}

/// The output of `endpoint hashkv` for one endpoint.
#[derive(Debug, Serialize)]
pub(in crate::cli) struct HashJson<'a> {
    pub(in crate::cli) endpoint: &'a str,
    pub(in crate::cli) revision: u64,
    pub(in crate::cli) hash: &'a str,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair() -> KeyValue {
        KeyValue {
            key: "k".into(),
            value: vec![0xff].into(),
            create_revision: 2,
            mod_revision: 3,
            version: 2,
            lease: 0,
        }
    }

    const PAIR: &str = r#"{"key":"aw==","value":"/w==","create_revision":2,"mod_revision":3,"version":2,"lease":0}"#;

    fn text(value: &impl Serialize) -> String {
        serde_json::to_string(value).expect("serialisable")
    }

    #[test]
    fn get_put_and_del_have_their_documented_shapes() {
        let range = RangeResponse { revision: 9, kvs: vec![pair()], more: true, count: 7 };
        let expected = format!(r#"{{"revision":9,"count":7,"more":true,"kvs":[{PAIR}]}}"#);
        assert_eq!(text(&RangeJson::from(&range)), expected);

        let put = PutResponse { revision: 4, prev_kv: None };
        assert_eq!(text(&PutJson::from(&put)), r#"{"revision":4,"prev_kv":null}"#);
        let put = PutResponse { revision: 4, prev_kv: Some(pair()) };
        let expected = format!(r#"{{"revision":4,"prev_kv":{PAIR}}}"#);
        assert_eq!(text(&PutJson::from(&put)), expected);

        let delete = DeleteRangeResponse { revision: 5, deleted: 1, prev_kvs: vec![pair()] };
        let expected = format!(r#"{{"revision":5,"deleted":1,"prev_kvs":[{PAIR}]}}"#);
        assert_eq!(text(&DeleteJson::from(&delete)), expected);
    }

    #[test]
    fn each_txn_response_is_tagged_with_its_operation() {
        let nested = TxnResponse { revision: 6, succeeded: false, responses: vec![] };
        let txn = TxnResponse {
            revision: 6,
            succeeded: true,
            responses: vec![
                TxnOperationResponse::Put(PutResponse { revision: 6, prev_kv: None }),
                TxnOperationResponse::Range(RangeResponse {
                    revision: 6,
                    ..RangeResponse::default()
                }),
                TxnOperationResponse::Txn(nested),
            ],
        };
        let expected = concat!(
            r#"{"revision":6,"succeeded":true,"responses":["#,
            r#"{"put":{"revision":6,"prev_kv":null}},"#,
            r#"{"get":{"revision":6,"count":0,"more":false,"kvs":[]}},"#,
            r#"{"txn":{"revision":6,"succeeded":false,"responses":[]}}]}"#
        );
        assert_eq!(text(&TxnJson::from(&txn)), expected);
    }
}
