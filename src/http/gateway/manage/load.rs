//! The load of the cluster by client and by prefix, and the throttles.

use serde::Deserialize;

use super::{Outcome, parameters, read};
use crate::http::gateway::request::Request;
use crate::http::gateway::response::ApiResponse;
use crate::http::gateway::state::GatewayState;
use crate::json::{Base64, LoadJson};
use crate::types::load::{LoadRequest, Throttle};

#[derive(Debug, Deserialize)]
#[serde(tag = "change", rename_all = "kebab-case", deny_unknown_fields)]
enum Change {
    Slow {
        client: String,
        #[serde(default)]
        prefix: Base64,
        #[serde(default)]
        requests_per_second: u64,
        #[serde(default)]
        bytes_per_second: u64,
        duration_ms: u64,
    },
    Disconnect {
        client: String,
        duration_ms: u64,
    },
    Lift {
        client: String,
    },
}

/// `GET /v1/load`
pub(in crate::http::gateway) async fn load(gateway: &GatewayState, request: &Request) -> Outcome {
    parameters::none(request)?;
    execute(gateway, request, LoadRequest::Report).await
}

/// `POST /v1/throttles`
pub(in crate::http::gateway) async fn change_throttle(
    gateway: &GatewayState,
    request: &Request,
) -> Outcome {
    let change = match read(request)? {
        Change::Lift { client } => LoadRequest::Lift { client },
        Change::Slow { client, prefix, requests_per_second, bytes_per_second, duration_ms } => {
            LoadRequest::Throttle(Throttle {
                client,
                prefix: prefix.0,
                requests_per_second,
                bytes_per_second,
                disconnect: false,
                duration_ms,
            })
        }
        Change::Disconnect { client, duration_ms } => LoadRequest::Throttle(Throttle {
            client,
            prefix: bytes::Bytes::new(),
            requests_per_second: 0,
            bytes_per_second: 0,
            disconnect: true,
            duration_ms,
        }),
    };
    execute(gateway, request, change).await
}

async fn execute(gateway: &GatewayState, request: &Request, load: LoadRequest) -> Outcome {
    let members = gateway.service.load(request.caller(), load, gateway.timeout).await?;
    ApiResponse::json(&LoadJson::of(members))
}
