//! No body makes the JSON reader panic, and a decoded request can be checked and written without a panic.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use thalweg_aws_protocol::codec::check_well_formed;
use thalweg_aws_protocol::{Format, Operation, decode, encode, validate};

fuzz_target!(|input: (u8, &[u8])| {
    let (at, body) = input;
    let operation = Operation::ALL[usize::from(at) % Operation::ALL.len()];
    let body = Bytes::copy_from_slice(body);
    let Ok(request) = decode(Format::Json, operation.input(), &body) else { return };
    assert_eq!(check_well_formed(Format::Json, &body), Ok(()));
    let _ = validate(operation, &request);
    let written = Bytes::from(encode(Format::Json, &request));
    assert!(decode(Format::Json, operation.input(), &written).is_ok());
});
