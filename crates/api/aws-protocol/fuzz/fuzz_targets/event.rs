//! An independent reader of frames reads every payload back unchanged.
#![no_main]

use aws_smithy_eventstream::frame::read_message_from;
use libfuzzer_sys::fuzz_target;
use thalweg_aws_protocol::event;

fuzz_target!(|payload: &[u8]| {
    let frame = event::event("SubscribeToShardEvent", payload);
    let message = read_message_from(&mut &frame[..]).expect("a frame is whole");
    assert_eq!(message.payload().as_ref(), payload);
});
