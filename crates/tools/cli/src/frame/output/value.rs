//! A view's JSON as a tree that keeps the order of fields, and borrows their text.

use std::borrow::Cow;
use std::fmt;
use std::ops::Index;

use serde::de::{MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Number;
use serde_json::value::RawValue;

/// A tree is many times as large as its text, so the elements of a longer list are parsed one at a time.
const PARSED_BYTES_MAX: usize = 16 << 10;

pub(crate) enum Value<'a> {
    Null,
    Bool(bool),
    Number(Number),
    String(Cow<'a, str>),
    List(Vec<Self>),
    LongList(Vec<&'a RawValue>),
    Object(Vec<(Text<'a>, Self)>),
}

/// A string that is copied only if it has escapes.
#[derive(Deserialize, Serialize)]
pub(crate) struct Text<'a>(#[serde(borrow)] pub(super) Cow<'a, str>);

impl<'a> Value<'a> {
    /// `json` is our own, and so is valid.
    pub(super) fn parse(json: &'a str) -> Self {
        let parsed = match json.as_bytes().first().filter(|_| json.len() > PARSED_BYTES_MAX) {
            Some(b'[') => serde_json::from_str(json).map(Self::LongList),
            Some(b'{') => serde_json::Deserializer::from_str(json).deserialize_map(LongObject),
            Some(_) | None => serde_json::from_str(json),
        };
        parsed.expect("a view serializes as JSON")
    }

    pub(crate) fn object(fields: impl IntoIterator<Item = (&'static str, Self)>) -> Self {
        Self::Object(fields.into_iter().map(|(name, value)| (Text(name.into()), value)).collect())
    }

    pub(crate) fn of(json: &'a serde_json::Value) -> Self {
        Self::deserialize(json).expect("a value is any JSON")
    }

    /// Visits the elements of a list, or else the value itself.
    pub(super) fn each(&self, visit: &mut dyn FnMut(&Value)) {
        match self {
            Self::List(elements) => elements.iter().for_each(visit),
            Self::LongList(elements) => elements.iter().for_each(|it| visit(&Value::parse(it.get()))),
            Self::Null | Self::Bool(_) | Self::Number(_) | Self::String(_) | Self::Object(_) => visit(self),
        }
    }

    pub(super) fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    pub(super) fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    pub(super) fn as_i64(&self) -> Option<i64> {
        if let Self::Number(number) = self { number.as_i64() } else { None }
    }

    /// The fields of an object, in their order.
    pub(super) fn fields(&self) -> impl Iterator<Item = (&str, &Self)> {
        let fields = if let Self::Object(fields) = self { &fields[..] } else { &[] };
        fields.iter().map(|(name, value)| (&*name.0, value))
    }

    pub(super) fn get(&self, name: &str) -> Option<&Self> {
        let Self::Object(fields) = self else { return None };
        fields.iter().find(|(it, _)| it.0 == name).map(|(_, value)| value)
    }
}

impl Index<&str> for Value<'_> {
    type Output = Self;

    fn index(&self, name: &str) -> &Self {
        self.get(name).unwrap_or(&Value::Null)
    }
}

impl Serialize for Value<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Null => out.serialize_unit(),
            Self::Bool(flag) => flag.serialize(out),
            Self::Number(number) => number.serialize(out),
            Self::String(text) => text.serialize(out),
            Self::List(elements) => elements.serialize(out),
            Self::LongList(elements) => out.collect_seq(elements.iter().map(|it| Value::parse(it.get()))),
            Self::Object(fields) => out.collect_map(fields.iter().map(|(name, value)| (name, value))),
        }
    }
}

impl<'a> Deserialize<'a> for Value<'a> {
    fn deserialize<D: Deserializer<'a>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_any(Whole)
    }
}

struct Whole;

impl<'a> Visitor<'a> for Whole {
    type Value = Value<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Value<'a>, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, flag: bool) -> Result<Value<'a>, E> {
        Ok(Value::Bool(flag))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Value<'a>, E> {
        Ok(Value::Number(number.into()))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Value<'a>, E> {
        Ok(Value::Number(number.into()))
    }

    fn visit_f64<E>(self, number: f64) -> Result<Value<'a>, E> {
        Ok(Number::from_f64(number).map_or(Value::Null, Value::Number))
    }

    fn visit_borrowed_str<E>(self, text: &'a str) -> Result<Value<'a>, E> {
        Ok(Value::String(text.into()))
    }

    fn visit_str<E>(self, text: &str) -> Result<Value<'a>, E> {
        Ok(Value::String(text.to_owned().into()))
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut elements: A) -> Result<Value<'a>, A::Error> {
        std::iter::from_fn(|| elements.next_element().transpose()).collect::<Result<_, _>>().map(Value::List)
    }

    fn visit_map<A: MapAccess<'a>>(self, mut entries: A) -> Result<Value<'a>, A::Error> {
        const USUAL_FIELDS_MAX: usize = 12;
        let mut fields = Vec::with_capacity(USUAL_FIELDS_MAX);
        while let Some(field) = entries.next_entry()? {
            fields.push(field);
        }
        Ok(Value::Object(fields))
    }
}

/// Reads an object that may have long lists.
struct LongObject;

impl<'a> Visitor<'a> for LongObject {
    type Value = Value<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut entries: A) -> Result<Value<'a>, A::Error> {
        let fields = std::iter::from_fn(|| entries.next_entry::<_, &RawValue>().transpose());
        fields
            .map(|field| field.map(|(name, json)| (name, Value::parse(json.get()))))
            .collect::<Result<_, _>>()
            .map(Value::Object)
    }
}
