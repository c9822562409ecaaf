//! Values to bytes.
//!
//! What is called for each field is `#[inline]`: other crates could not inline it otherwise, and the calls cost more than the work.

use serde::ser::{self, Serialize};

use crate::{Error, ONE_BYTE_MAX, WIDTH_16, WIDTH_32, WIDTH_64, WIDTH_128};

/// Most fields of a struct.
const FIELDS_MAX: u8 = 250;

/// Appends the bytes of a value.
pub fn encode_into<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) -> Result<(), Error> {
    value.serialize(&mut Encoder { out })
}

struct Encoder<'a> {
    out: &'a mut Vec<u8>,
}

impl Encoder<'_> {
    #[inline]
    fn integer(&mut self, value: u64) {
        if value <= ONE_BYTE_MAX {
            self.out.push(value as u8);
        } else {
            self.wide(value);
        }
    }

    fn wide(&mut self, value: u64) {
        let (mark, width) = match value {
            ..=0xffff => (WIDTH_16, 2),
            0x1_0000..=0xffff_ffff => (WIDTH_32, 4),
            _ => (WIDTH_64, 8),
        };
        // A copy of a fixed length needs no call.
        let end = self.out.len() + 1 + width;
        let mut bytes = [mark; 9];
        bytes[1..].copy_from_slice(&value.to_le_bytes());
        self.out.extend_from_slice(&bytes);
        self.out.truncate(end);
    }

    /// Numbers near zero stay short, whatever their sign.
    fn signed(&mut self, value: i64) {
        self.integer(((value << 1) ^ (value >> 63)).cast_unsigned());
    }

    #[inline]
    fn length(&mut self, length: Option<usize>) -> Result<(), Error> {
        let length = length.ok_or_else(|| Error::other("a list of unknown length cannot be written"))?;
        self.integer(length as u64);
        Ok(())
    }
}

impl<'b, 'a> ser::Serializer for &'b mut Encoder<'a> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Fields<'b, 'a>;
    type SerializeStructVariant = Fields<'b, 'a>;

    fn is_human_readable(&self) -> bool {
        false
    }

    #[inline]
    fn serialize_bool(self, value: bool) -> Result<(), Error> {
        self.serialize_u8(u8::from(value))
    }
    fn serialize_i8(self, value: i8) -> Result<(), Error> {
        self.serialize_u8(value.cast_unsigned())
    }
    fn serialize_i16(self, value: i16) -> Result<(), Error> {
        self.serialize_i64(value.into())
    }
    fn serialize_i32(self, value: i32) -> Result<(), Error> {
        self.serialize_i64(value.into())
    }
    #[inline]
    fn serialize_i64(self, value: i64) -> Result<(), Error> {
        self.signed(value);
        Ok(())
    }
    #[inline]
    fn serialize_u8(self, value: u8) -> Result<(), Error> {
        self.out.push(value);
        Ok(())
    }
    #[inline]
    fn serialize_u16(self, value: u16) -> Result<(), Error> {
        self.serialize_u64(value.into())
    }
    #[inline]
    fn serialize_u32(self, value: u32) -> Result<(), Error> {
        self.serialize_u64(value.into())
    }
    #[inline]
    fn serialize_u64(self, value: u64) -> Result<(), Error> {
        self.integer(value);
        Ok(())
    }
    #[inline]
    fn serialize_u128(self, value: u128) -> Result<(), Error> {
        if let Ok(short) = u64::try_from(value) {
            return self.serialize_u64(short);
        }
        self.out.push(WIDTH_128);
        self.out.extend_from_slice(&value.to_le_bytes());
        Ok(())
    }
    fn serialize_f32(self, _: f32) -> Result<(), Error> {
        Err(Error::other("numbers with fractions are not stored"))
    }
    fn serialize_f64(self, _: f64) -> Result<(), Error> {
        Err(Error::other("numbers with fractions are not stored"))
    }
    fn serialize_char(self, value: char) -> Result<(), Error> {
        self.serialize_u32(value.into())
    }
    #[inline]
    fn serialize_str(self, value: &str) -> Result<(), Error> {
        self.serialize_bytes(value.as_bytes())
    }
    #[inline]
    fn serialize_bytes(self, value: &[u8]) -> Result<(), Error> {
        self.integer(value.len() as u64);
        self.out.extend_from_slice(value);
        Ok(())
    }
    #[inline]
    fn serialize_none(self) -> Result<(), Error> {
        self.serialize_u8(0)
    }
    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        self.out.push(1);
        value.serialize(self)
    }
    fn serialize_unit(self) -> Result<(), Error> {
        Ok(())
    }
    fn serialize_unit_struct(self, _: &'static str) -> Result<(), Error> {
        Ok(())
    }
    #[inline]
    fn serialize_unit_variant(self, _: &'static str, index: u32, _: &'static str) -> Result<(), Error> {
        self.serialize_u32(index)
    }
    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Result<(), Error> {
        value.serialize(self)
    }
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        self.integer(index.into());
        value.serialize(self)
    }
    #[inline]
    fn serialize_seq(self, length: Option<usize>) -> Result<Self, Error> {
        self.length(length)?;
        Ok(self)
    }
    fn serialize_tuple(self, _: usize) -> Result<Self, Error> {
        Ok(self)
    }
    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Self, Error> {
        Ok(self)
    }
    fn serialize_tuple_variant(self, _: &'static str, index: u32, _: &'static str, _: usize) -> Result<Self, Error> {
        self.integer(index.into());
        Ok(self)
    }
    fn serialize_map(self, length: Option<usize>) -> Result<Self, Error> {
        self.length(length)?;
        Ok(self)
    }
    #[inline]
    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Fields<'b, 'a>, Error> {
        Ok(Fields::begin(self))
    }
    #[inline]
    fn serialize_struct_variant(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Fields<'b, 'a>, Error> {
        self.integer(index.into());
        Ok(Fields::begin(self))
    }
}

/// The fields of a struct, written in order. Those that are zero stay only if another follows.
struct Fields<'b, 'a> {
    encoder: &'b mut Encoder<'a>,
    /// Where the number of fields stands.
    begin: usize,
    written: u8,
    /// Up to the last field that is not zero: how many, and where they end.
    kept: u8,
    end: usize,
}

impl<'b, 'a> Fields<'b, 'a> {
    #[inline]
    fn begin(encoder: &'b mut Encoder<'a>) -> Self {
        let begin = encoder.out.len();
        encoder.out.push(0);
        Self {
            encoder,
            begin,
            written: 0,
            kept: 0,
            end: begin + 1,
        }
    }

    #[inline]
    fn field<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        if self.written == FIELDS_MAX {
            return Err(too_many_fields());
        }
        let from = self.encoder.out.len();
        value.serialize(&mut *self.encoder)?;
        self.written += 1;
        if self.encoder.out[from..] != [0] {
            (self.kept, self.end) = (self.written, self.encoder.out.len());
        }
        Ok(())
    }

    #[inline]
    fn finish(self) {
        self.encoder.out.truncate(self.end);
        self.encoder.out[self.begin] = self.kept;
    }
}

#[cold]
fn too_many_fields() -> Error {
    Error::other(format!("a struct has more than {FIELDS_MAX} fields"))
}

/// A field that is left out by an attribute would move those after it.
fn skipped(name: &str) -> Error {
    Error::other(format!(
        "field {name} may not be skipped: fields are known by their place"
    ))
}

impl ser::SerializeStruct for Fields<'_, '_> {
    type Ok = ();
    type Error = Error;
    #[inline]
    fn serialize_field<T: Serialize + ?Sized>(&mut self, _: &'static str, value: &T) -> Result<(), Error> {
        self.field(value)
    }
    fn skip_field(&mut self, name: &'static str) -> Result<(), Error> {
        Err(skipped(name))
    }
    #[inline]
    fn end(self) -> Result<(), Error> {
        self.finish();
        Ok(())
    }
}

impl ser::SerializeStructVariant for Fields<'_, '_> {
    type Ok = ();
    type Error = Error;
    #[inline]
    fn serialize_field<T: Serialize + ?Sized>(&mut self, _: &'static str, value: &T) -> Result<(), Error> {
        self.field(value)
    }
    fn skip_field(&mut self, name: &'static str) -> Result<(), Error> {
        Err(skipped(name))
    }
    #[inline]
    fn end(self) -> Result<(), Error> {
        self.finish();
        Ok(())
    }
}

/// Lists and tuples: their elements follow each other.
macro_rules! elements {
    ($($of:ident :: $method:ident),*) => {$(
        impl ser::$of for &mut Encoder<'_> {
            type Ok = ();
            type Error = Error;
            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
                value.serialize(&mut **self)
            }
            fn end(self) -> Result<(), Error> {
                Ok(())
            }
        }
    )*};
}

elements!(
    SerializeSeq::serialize_element,
    SerializeTuple::serialize_element,
    SerializeTupleStruct::serialize_field,
    SerializeTupleVariant::serialize_field
);

impl ser::SerializeMap for &mut Encoder<'_> {
    type Ok = ();
    type Error = Error;
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        key.serialize(&mut **self)
    }
    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        value.serialize(&mut **self)
    }
    #[inline]
    fn end(self) -> Result<(), Error> {
        Ok(())
    }
}
