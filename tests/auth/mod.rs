//! Request signatures: published vectors, comparison with an independent implementation, and
//! invalid requests.

mod accepted;
mod determinism;
mod differential;
mod hmac;
mod refused;
mod support;
mod vectors;
