//! Decides which lines of a handler's standard output are acknowledgements. Pure.
//!
//! Holds: with `--ack`, only a whole line with exactly that text is one, however the output is split into reads. All
//! other output is passed on unchanged. Without `--ack`, every line is one.

/// Longer lines are passed on in pieces.
const LINE_BYTES_MAX: usize = 8 * 1024;
const ACK_BYTES_MAX: usize = 256;

/// Parses the value of `--ack`.
pub(super) fn parse_ack(text: &str) -> Result<String, String> {
    if text.trim().is_empty() || text.len() > ACK_BYTES_MAX || text.contains(['\n', '\r']) {
        return Err(format!("expected one line of text with 1 to {ACK_BYTES_MAX} bytes, such as ACK"));
    }
    Ok(text.to_owned())
}

/// What a piece of output has completed.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Output {
    Nothing,
    Ack,
    /// Without `--ack`: a line that acknowledges a record, although it may be meant as a log message.
    DoubtfulAck,
    Log(Vec<u8>),
}

pub(super) struct OutputLines {
    ack: Option<String>,
    /// The unfinished line, or its end if `is_long`.
    line: Vec<u8>,
    is_long: bool,
}

impl OutputLines {
    pub(super) fn new(ack: Option<&str>) -> OutputLines {
        OutputLines { ack: ack.map(str::to_owned), line: Vec::new(), is_long: false }
    }

    pub(super) fn allows_logs(&self) -> bool {
        self.ack.is_some()
    }

    /// Adds output that has no line break, except at its end.
    pub(super) fn push(&mut self, piece: &[u8]) -> Output {
        self.line.extend_from_slice(piece);
        if piece.ends_with(b"\n") {
            return self.end_line();
        }
        if self.line.len() <= LINE_BYTES_MAX {
            return Output::Nothing;
        }
        self.is_long = true;
        let head = std::mem::take(&mut self.line);
        if self.allows_logs() { Output::Log(head) } else { Output::Nothing }
    }

    /// Treats the unfinished line as complete.
    pub(super) fn end_line(&mut self) -> Output {
        let line = std::mem::take(&mut self.line);
        let is_long = std::mem::take(&mut self.is_long);
        let text = line.strip_suffix(b"\n").unwrap_or(&line);
        let text = text.strip_suffix(b"\r").unwrap_or(text);
        match &self.ack {
            _ if line.is_empty() && !is_long => Output::Nothing,
            Some(ack) if !is_long && text == ack.as_bytes() => Output::Ack,
            Some(_) => Output::Log(line),
            None if !is_long && (text.is_empty() || text.eq_ignore_ascii_case(b"ok")) => Output::Ack,
            None => Output::DoubtfulAck,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_line_acknowledges_however_the_output_is_split() {
        let logs = format!("\nNACK\nACK 1\n{}ACK\n", "x".repeat(LINE_BYTES_MAX + 1));
        let written = format!("ACK\n{logs}ACK\r\nAC");
        for read_bytes in [1, 2, 3, 7, LINE_BYTES_MAX, written.len()] {
            let mut lines = OutputLines::new(Some("ACK"));
            let reads = written.as_bytes().chunks(read_bytes);
            let pieces = reads.flat_map(|read| read.split_inclusive(|byte| *byte == b'\n'));
            let mut outputs = Vec::from_iter(pieces.map(|piece| lines.push(piece)));
            outputs.push(lines.end_line());
            assert_eq!(outputs.iter().filter(|output| **output == Output::Ack).count(), 2);
            let passed = outputs.into_iter().flat_map(|it| if let Output::Log(log) = it { log } else { Vec::new() });
            assert!(passed.eq(format!("{logs}AC").bytes()), "{read_bytes}");
        }
    }
}
