//! No body makes the CBOR reader panic, and a decoded request is the same after it is written and read again.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use thalweg_aws_protocol::codec::check_well_formed;
use thalweg_aws_protocol::{Format, Operation, decode, encode, validate};

fuzz_target!(|input: (u8, &[u8])| {
    let (at, body) = input;
    let operation = Operation::ALL[usize::from(at) % Operation::ALL.len()];
    let body = Bytes::copy_from_slice(body);
    let Ok(request) = decode(Format::Cbor, operation.input(), &body) else { return };
    assert_eq!(check_well_formed(Format::Cbor, &body), Ok(()));
    let _ = validate(operation, &request);
    let written = Bytes::from(encode(Format::Cbor, &request));
    assert_eq!(decode(Format::Cbor, operation.input(), &written), Ok(request));
});
