//! Protobuf in its standard JSON mapping.

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use fencepost_inspect::decoding::Schema;
use prost_reflect::prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::prost::{DecodeError, Message};
use prost_reflect::prost_types::{
    Any, DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MessageDescriptor, Value};

use crate::client::Sources;
use crate::limits::{DEPTH_MAX, REFERENCES_MAX, VALUE_BYTES_MAX};

/// The files that registries know without a reference, besides Protobuf's own: a name and its types on each line.
const IMPLIED: &str = include_str!("implied.txt");
const ROOT: &str = "(schema)";
/// About what the library allocates for a message with a field.
const MESSAGE_BYTES: usize = 12 * size_of::<Value>();
/// The unknown fields that are named.
const UNKNOWN_FIELDS_MAX: usize = 20;

pub(crate) struct Protobuf {
    pool: DescriptorPool,
    root: FileDescriptorProto,
    is_text: bool,
}

impl Protobuf {
    pub(crate) fn new(sources: &Sources) -> Result<Self, String> {
        let (mut pool, root) = (DescriptorPool::global(), parse(ROOT, &sources.root)?);
        add(&mut pool, root.clone(), sources, &mut Vec::new())?;
        Ok(Self { pool, root, is_text: STANDARD.decode(&sources.root).is_err() })
    }

    /// Reads the path to the message in its file: a count, and as many indexes. An empty path means the first message.
    fn message(&self, bytes: &mut &[u8]) -> Option<MessageDescriptor> {
        let mut next =
            || decode_varint(bytes).ok().filter(|zigzag| zigzag % 2 == 0).map(|zigzag| (zigzag / 2) as usize);
        let (count, mut name, mut messages) =
            (next()?, self.root.package().to_owned(), &self.root.message_type);
        for _ in 0..count.max(1) {
            let index = if count == 0 { 0 } else { next()? };
            // Java counts the messages in the text. Clients that go by descriptors count the entries of maps too.
            let mut written =
                messages.iter().filter(|it| !it.options.as_ref().is_some_and(|it| it.map_entry()));
            let message = written.nth(index).filter(|_| self.is_text).or(messages.get(index))?;
            (name, messages) = (format!("{name}.{}", message.name()), &message.nested_type);
        }
        self.pool.get_message_by_name(name.trim_start_matches('.'))
    }
}

impl Schema for Protobuf {
    fn to_json(&self, mut bytes: &[u8]) -> Result<String, String> {
        let descriptor =
            self.message(&mut bytes).ok_or("it names a message that its schema does not have")?;
        let mut survey = Survey::default();
        survey.visit(&descriptor, bytes, 0)?;
        let json = crate::json::write(&DynamicMessage::decode(descriptor, bytes).map_err(misfit)?)?;
        if survey.unknown.is_empty() {
            return Ok(json);
        }
        let unknown = crate::json::write(&survey.unknown)?;
        let fields =
            json.strip_suffix('}').ok_or_else(|| format!("its schema lacks the fields {unknown}"))?;
        Ok(format!(r#"{fields}{}"@unknown_fields":{unknown}}}"#, if fields == "{" { "" } else { "," }))
    }
}

/// A pass over a message before it is decoded. The library limits neither its memory nor the nesting of `Any`, and leaves
/// unknown fields out of the JSON.
#[derive(Default)]
struct Survey {
    memory_bytes: usize,
    unknown: BTreeSet<String>,
}

impl Survey {
    fn visit(&mut self, message: &MessageDescriptor, mut bytes: &[u8], depth: usize) -> Result<(), String> {
        if depth > DEPTH_MAX {
            return Err(format!("it is nested deeper than {DEPTH_MAX} levels"));
        }
        self.spend(MESSAGE_BYTES)?;
        if message.full_name() == "google.protobuf.Any" {
            self.spend(2 * bytes.len())?;
            let any = Any::decode(bytes).map_err(misfit)?;
            let name = any.type_url.rsplit('/').next().unwrap_or_default();
            let inner = message.parent_pool().get_message_by_name(name);
            let inner = inner.ok_or_else(|| {
                format!("it holds an Any of `{name:.200}`, which its schema does not import")
            })?;
            return self.visit(&inner, &any.value, depth + 1);
        }
        while !bytes.is_empty() {
            let (number, wire_type) = decode_key(&mut bytes).map_err(misfit)?;
            if wire_type == WireType::EndGroup {
                break;
            }
            let start = bytes;
            skip_field(wire_type, number, &mut bytes, DecodeContext::default()).map_err(misfit)?;
            let mut content = &start[..start.len() - bytes.len()];
            if wire_type == WireType::LengthDelimited {
                decode_varint(&mut content).map_err(misfit)?;
            }
            let kind = message
                .get_field(number)
                .map(|it| it.kind())
                .or_else(|| Some(message.get_extension(number)?.kind()));
            if kind.is_none() && self.unknown.len() < UNKNOWN_FIELDS_MAX {
                self.unknown.insert(format!("{}.{number}", message.name()));
            }
            match (kind, wire_type) {
                (Some(Kind::Message(inner)), _) => self.visit(&inner, content, depth + 1)?,
                (_, WireType::StartGroup) => self.spend(content.len() * MESSAGE_BYTES)?,
                (Some(Kind::String | Kind::Bytes) | None, _) => {
                    self.spend(size_of::<Value>() + content.len())?
                }
                // Each byte of a packed list can be an element.
                (Some(_), _) => self.spend(content.len() * size_of::<Value>())?,
            }
        }
        Ok(())
    }

    fn spend(&mut self, bytes: usize) -> Result<(), String> {
        self.memory_bytes += bytes;
        if self.memory_bytes > VALUE_BYTES_MAX {
            Err(format!("it would take more than {VALUE_BYTES_MAX} bytes of memory"))
        } else {
            Ok(())
        }
    }
}

fn misfit(error: DecodeError) -> String {
    format!("it does not fit its Protobuf schema: {error}")
}

/// Adds a file after those that it imports. `importers` are the files that wait for it.
fn add(
    pool: &mut DescriptorPool,
    file: FileDescriptorProto,
    sources: &Sources,
    importers: &mut Vec<String>,
) -> Result<(), String> {
    if importers.iter().any(|name| name == file.name()) {
        return Err(format!("{} imports itself", file.name()));
    }
    if importers.len() > DEPTH_MAX || pool.files().len() > 2 * REFERENCES_MAX {
        return Err("it imports too many files".to_owned());
    }
    importers.push(file.name().to_owned());
    for name in &file.dependency {
        if pool.get_file_by_name(name).is_none() {
            let text = sources.references.get(name).cloned().unwrap_or_else(|| implied(name));
            add(pool, parse(name, &text)?, sources, importers)?;
        }
    }
    importers.pop();
    pool.add_file_descriptor_proto(file).map_err(|error| error.to_string())
}

/// Any other file is taken as empty. That suffices if it has only options, and otherwise the error names the missing type.
fn implied(name: &str) -> String {
    let found = IMPLIED.lines().filter_map(|line| line.split_once(' ')).find(|(known, _)| *known == name);
    let content = found.zip(name.rsplit_once('/'));
    let content =
        content.map(|((_, types), (folder, _))| format!("package {}; {types}", folder.replace('/', ".")));
    format!(r#"syntax = "proto3"; {}"#, content.unwrap_or_default())
}

/// A registry gives source text, or a descriptor in base64 as a client has registered it.
fn parse(name: &str, text: &str) -> Result<FileDescriptorProto, String> {
    let file = match STANDARD.decode(text) {
        Ok(bytes) => FileDescriptorProto::decode(&bytes[..]).map_err(|error| format!("{name}: {error}"))?,
        Err(_) => protox_parse::parse(name, text).map_err(|error| format!("{name}: {error}"))?,
    };
    if !matches!(file.syntax.as_deref(), None | Some("proto2" | "proto3")) {
        return Err(format!("{name} is neither proto2 nor proto3"));
    }
    let mut file = FileDescriptorProto {
        name: Some(name.to_owned()),
        options: None,
        service: Vec::new(),
        source_code_info: None,
        ..file
    };
    drop_options(&mut file.message_type, &mut file.enum_type, &mut file.extension);
    Ok(file)
}

/// Keeps only the options that decoding needs, because the files that define the others may be missing.
fn drop_options(
    messages: &mut [DescriptorProto],
    enums: &mut [EnumDescriptorProto],
    extensions: &mut [FieldDescriptorProto],
) {
    let is_needed = |option: &UninterpretedOption| matches!(&option.name[..], [it] if !it.is_extension && matches!(&*it.name_part, "allow_alias" | "map_entry"));
    extensions.iter_mut().for_each(|it| it.options = None);
    for it in enums {
        it.options.iter_mut().for_each(|it| it.uninterpreted_option.retain(is_needed));
        it.value.iter_mut().for_each(|it| it.options = None);
    }
    for it in messages {
        it.options.iter_mut().for_each(|it| it.uninterpreted_option.retain(is_needed));
        it.field.iter_mut().for_each(|it| it.options = None);
        it.oneof_decl.iter_mut().for_each(|it| it.options = None);
        it.extension_range.iter_mut().for_each(|it| it.options = None);
        drop_options(&mut it.nested_type, &mut it.enum_type, &mut it.extension);
    }
}
