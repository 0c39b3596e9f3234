//! The wire: Rust generated from the top-level `proto/` folder, and its border with `types`.
//!
//! Owns the generated messages and services, the checked conversions of ids and names ([`convert`])
//! and of the catalog's settings ([`wire`]), the credential of a call ([`credentials`]) and what its caller may
//! do ([`permit`], [`grant`]), the request that caused it ([`origin`]), the lines about failed calls ([`failure_log`]), and the one
//! shape in which errors travel ([`errors`]).

pub mod access_keys;
pub mod aggregated;
pub mod attributes;
mod codec;
pub mod convert;
pub mod credentials;
pub mod encryption;
pub mod errors;
pub mod expansion;
pub mod failure_log;
pub mod grant;
pub mod handover;
pub mod heartbeat;
pub mod origin;
pub mod permit;
mod problems;
pub mod quotas;
pub mod readers;
pub mod receipt;
mod unary;
pub mod wire;
pub mod zone;

pub use unary::SkipResponseEncoding;

/// The public API: package `thalweg.v1`.
#[allow(missing_docs, clippy::all, reason = "generated code")]
pub mod v1 {
    tonic::include_proto!("thalweg.v1");
}

/// What nodes say to each other: package `thalweg.peer.v1`.
#[allow(missing_docs, clippy::all, reason = "generated code")]
pub mod peer {
    tonic::include_proto!("thalweg.peer.v1");
}

/// Parses a message.
pub fn decode<M: prost::Message + Default>(bytes: &[u8]) -> Result<M, errors::WireError> {
    M::decode(bytes).map_err(|error| errors::WireError::new(errors::Reason::InvalidArgument, error.to_string()))
}

/// The bytes of a message.
pub fn encode(message: &impl prost::Message) -> Vec<u8> {
    message.encode_to_vec()
}

/// All methods of the public API, as `/package.Service/Method`.
pub fn public_methods() -> Vec<String> {
    let files = decode::<prost_types::FileDescriptorSet>(DESCRIPTORS).expect("the build wrote the descriptors").file;
    let public = files.iter().filter(|file| file.package() == "thalweg.v1");
    let methods = |service: &prost_types::ServiceDescriptorProto| {
        let name = service.name().to_owned();
        let methods = service.method.iter().map(move |method| format!("/thalweg.v1.{name}/{}", method.name()));
        methods.collect::<Vec<_>>()
    };
    public.flat_map(|file| file.service.iter().flat_map(methods)).collect()
}

/// Descriptors of every service, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
