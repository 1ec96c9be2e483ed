//! The framing of DER, for callers that need an element's exact bytes, which certificate parsers do not keep.
//!
//! Source: ITU-T X.690.

use alloc::vec;
use alloc::vec::Vec;

/// The tag of an INTEGER.
pub const INTEGER: u8 = 0x02;
/// The tag of a BIT STRING.
pub const BIT_STRING: u8 = 0x03;
/// The tag of an OCTET STRING.
pub const OCTET_STRING: u8 = 0x04;
/// The tag of an OBJECT IDENTIFIER.
pub const OID: u8 = 0x06;
/// The tag of a SEQUENCE.
pub const SEQUENCE: u8 = 0x30;
/// The tag of a SET.
pub const SET: u8 = 0x31;
/// The tag of the explicit field `[0]`. Add n for `[n]`.
pub const EXPLICIT: u8 = 0xa0;

/// One tagged value.
#[derive(Clone, Copy)]
pub struct Element<'a> {
    /// The tag byte.
    pub tag: u8,
    /// The bytes after tag and length.
    pub content: &'a [u8],
    /// The whole encoding.
    pub bytes: &'a [u8],
}

/// The elements inside `bytes`; `None` unless these are exactly one well-formed element with `tag`.
pub fn children(tag: u8, bytes: &[u8]) -> Option<Vec<Element<'_>>> {
    let parent = first(bytes).filter(|parent| parent.tag == tag && parent.bytes.len() == bytes.len())?;
    let (mut found, mut rest) = (Vec::new(), parent.content);
    while !rest.is_empty() {
        let child = first(rest)?;
        rest = &rest[child.bytes.len()..];
        found.push(child);
    }
    Some(found)
}

/// The element with which `bytes` begin; `None` unless it is well-formed.
pub fn first(bytes: &[u8]) -> Option<Element<'_>> {
    let (&[tag, size], rest) = bytes.split_first_chunk()?;
    let (length, header) = match size {
        0..=0x7f => (usize::from(size), 2),
        0x81..=0x83 => {
            let digits = rest.get(..usize::from(size - 0x80))?;
            (digits.iter().fold(0, |length, digit| length << 8 | usize::from(*digit)), 2 + digits.len())
        }
        _ => return None,
    };
    let (bytes, has_long_tag) = (bytes.get(..header + length)?, tag & 0x1f == 0x1f);
    (!has_long_tag).then_some(Element { tag, content: &bytes[header..], bytes })
}

/// An element whose content is `parts`, one after the other.
pub fn encode(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let (content, mut bytes) = (parts.concat(), vec![tag]);
    if content.len() < 0x80 {
        bytes.push(content.len() as u8);
    } else {
        let digits = &content.len().to_be_bytes()[content.len().leading_zeros() as usize / 8..];
        bytes.push(0x80 + digits.len() as u8);
        bytes.extend(digits);
    }
    bytes.extend(content);
    bytes
}
