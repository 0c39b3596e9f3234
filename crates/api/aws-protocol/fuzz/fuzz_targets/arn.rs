//! No text makes the parser panic, and an ARN that parses prints as the same text.
#![no_main]

use libfuzzer_sys::fuzz_target;
use thalweg_aws_protocol::arn::ResourceArn;

fuzz_target!(|text: &str| {
    if let Ok(arn) = text.parse::<ResourceArn>() {
        assert_eq!(arn.to_string(), text);
    }
});
