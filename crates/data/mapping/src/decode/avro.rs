//! Reads Avro's binary encoding and writes JSON in the same pass, so that one limit bounds all memory.

use thalweg_formats::data_text;

use super::output::{Output, in_field};
use crate::Allowance;
use crate::value::spelling;
use crate::value::types::{Purpose, Type, TypeId, Types};

const TRUNCATED: &str = "it ends too early";

pub(super) fn decode(types: &Types, root: TypeId, bytes: &[u8], allowance: &Allowance) -> Result<String, String> {
    let mut reader = Reader { types, input: Input(bytes), output: Output::new(bytes.len(), types.purpose, allowance) };
    reader.value(root)?;
    match reader.input.0.len() {
        0 => Ok(reader.output.text),
        left => Err(format!("{left} bytes remain after the last field")),
    }
}

/// The bytes that have not been read yet.
pub(super) struct Input<'b>(pub(super) &'b [u8]);

impl<'b> Input<'b> {
    /// A zigzag-encoded varint.
    pub(super) fn long(&mut self) -> Result<i64, &'static str> {
        let bits = prost_reflect::prost::encoding::decode_varint(&mut self.0);
        let bits = bits.map_err(|_| "an integer is incomplete or too long")?;
        Ok((bits >> 1).cast_signed() ^ -(bits & 1).cast_signed())
    }

    pub(super) fn count(&mut self) -> Result<usize, &'static str> {
        self.long()?.try_into().map_err(|_| "a length or an index is negative")
    }

    fn take(&mut self, length: usize) -> Result<&'b [u8], &'static str> {
        self.0.split_off(..length).ok_or(TRUNCATED)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], &'static str> {
        self.take(N)?.try_into().map_err(|_| TRUNCATED)
    }

    fn bytes(&mut self) -> Result<&'b [u8], &'static str> {
        self.count().and_then(|length| self.take(length))
    }

    fn string(&mut self) -> Result<&'b str, &'static str> {
        str::from_utf8(self.bytes()?).map_err(|_| "a string is not valid UTF-8")
    }
}

struct Reader<'r> {
    types: &'r Types,
    input: Input<'r>,
    output: Output<'r>,
}

impl Reader<'_> {
    fn value(&mut self, id: TypeId) -> Result<(), String> {
        match &self.types[id] {
            Type::Union(variants) => {
                let variant = variants.get(self.input.count()?).ok_or("a union's index is out of range")?;
                self.value(*variant)
            }
            Type::Record(fields) => {
                self.output.open("{")?;
                for (name, id) in fields {
                    self.output.begin_field(name)?;
                    self.value(*id).map_err(|why| in_field(name, why))?;
                }
                self.output.close("}")
            }
            Type::Array(element) => self.blocks(["[", "]"], *element, |reader| reader.output.begin_element()),
            Type::Map(_, value) => {
                self.blocks(["{", "}"], *value, |reader| reader.output.begin_field(reader.input.string()?))
            }
            Type::Logical(logical, encoding) => {
                let start = self.output.text.len();
                match &self.types[*encoding] {
                    kind @ (Type::Bytes | Type::Fixed(_)) => self.scalar(kind, Purpose::Delivery)?,
                    _ => self.value(*encoding)?,
                }
                let encoded = self.output.text.split_off(start);
                self.output.push_logical(*logical, &encoded)
            }
            kind => self.scalar(kind, self.types.purpose),
        }
    }

    fn scalar(&mut self, kind: &Type, purpose: Purpose) -> Result<(), String> {
        let input = &mut self.input;
        let binary = |bytes| match purpose {
            Purpose::Delivery => spelling::bytes(bytes),
            Purpose::Query => spelling::string(&data_text(bytes)),
        };
        let json = match kind {
            Type::Boolean => match input.array::<1>()? {
                [byte @ (0 | 1)] => (byte == 1).to_string(),
                _ => return Err("a boolean is neither 0 nor 1".to_owned()),
            },
            Type::Int => i32::try_from(input.long()?).map_err(|_| "an int exceeds 32 bits")?.to_string(),
            Type::Long => input.long()?.to_string(),
            Type::Float if purpose == Purpose::Query => spelling::float(f64::from(f32::from_le_bytes(input.array()?))),
            Type::Float => spelling::float(f32::from_le_bytes(input.array()?)),
            Type::Double => spelling::float(f64::from_le_bytes(input.array()?)),
            Type::String => spelling::string(input.string()?),
            Type::Bytes => binary(input.bytes()?),
            Type::Fixed(length) => binary(input.take(*length)?),
            Type::Enum(symbols) => {
                spelling::string(symbols.get(input.count()?).ok_or("an enum's index is out of range")?)
            }
            Type::BigDecimal => {
                let mut parts = Input(input.bytes()?);
                let digits = spelling::decimal(parts.bytes()?, parts.long()?).ok_or("a decimal has too many digits")?;
                return self.output.push_decimal(&digits);
            }
            _ => "null".to_owned(),
        };
        self.output.push(&json)
    }

    /// Reads the items of an array or a map. Every item adds to the output, whose limit therefore ends the loop.
    fn blocks(
        &mut self,
        [open, close]: [&str; 2],
        item: TypeId,
        begin_item: fn(&mut Self) -> Result<(), String>,
    ) -> Result<(), String> {
        self.output.open(open)?;
        loop {
            let count = self.input.long()?;
            if count == 0 {
                return self.output.close(close);
            }
            // A negative count is followed by the size of the block.
            if count < 0 {
                self.input.count()?;
            }
            for _ in 0..count.unsigned_abs() {
                begin_item(self)?;
                self.value(item)?;
            }
        }
    }
}
