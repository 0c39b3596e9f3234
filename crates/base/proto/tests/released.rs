//! Programs and nodes of released versions find everything of the gRPC API that they use.
//!
//! `released/api.txt` has a line for each method, field and enum value that a release has offered.
//! `docs/compatibility.md` says how a new release adds its own.

use std::collections::BTreeSet;
use std::path::Path;

use prost_types::field_descriptor_proto::Label;
use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorSet};
use thalweg_proto::{DESCRIPTORS, decode};

#[test]
fn the_grpc_api_has_everything_that_a_release_had() {
    let now = lines(&decode(DESCRIPTORS).expect("the build wrote the descriptors"));
    let path =
        Path::new(&std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo runs this")).join("tests/released/api.txt");
    let released: BTreeSet<String> = std::fs::read_to_string(&path).unwrap().lines().map(str::to_owned).collect();
    let gone: Vec<&String> = released.difference(&now).collect();
    assert!(gone.is_empty(), "released, and gone or different now: {gone:#?}");
    if std::env::var_os("RELEASE").is_some() {
        std::fs::write(path, now.into_iter().map(|line| line + "\n").collect::<String>()).unwrap();
    }
}

/// A line for each thing that a program generated from the files may use.
fn lines(files: &FileDescriptorSet) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for file in files.file.iter().filter(|file| file.package().starts_with("thalweg.")) {
        let package = file.package();
        lines.extend(file.message_type.iter().flat_map(|message| message_lines(package, message)));
        lines.extend(file.enum_type.iter().flat_map(|values| enum_lines(package, values)));
        for service in &file.service {
            lines.extend(service.method.iter().map(|method| {
                let stream = |streams: bool| if streams { "stream " } else { "" };
                let (takes, gives) = (stream(method.client_streaming()), stream(method.server_streaming()));
                let (input, output) = (method.input_type(), method.output_type());
                format!("{package}.{}/{} {takes}{input} -> {gives}{output}", service.name(), method.name())
            }));
        }
    }
    lines
}

fn message_lines(scope: &str, message: &DescriptorProto) -> Vec<String> {
    let name = format!("{scope}.{}", message.name());
    let fields = message.field.iter().map(|field| field_line(&name, message, field));
    let inner = message.nested_type.iter().flat_map(|inner| message_lines(&name, inner));
    let enums = message.enum_type.iter().flat_map(|values| enum_lines(&name, values));
    fields.chain(inner).chain(enums).collect()
}

fn field_line(message: &str, of: &DescriptorProto, field: &FieldDescriptorProto) -> String {
    let one_of = field.oneof_index.filter(|_| !field.proto3_optional()).map(|at| of.oneof_decl[at as usize].name());
    let kind = match one_of {
        Some(name) => format!("oneof {name} "),
        None if field.label() == Label::Repeated => "repeated ".to_owned(),
        None if field.proto3_optional() => "optional ".to_owned(),
        None => String::new(),
    };
    let scalar = field.r#type().as_str_name().trim_start_matches("TYPE_").to_lowercase();
    let named = field.type_name.as_deref().unwrap_or(&scalar);
    format!("{message}.{} = {} {kind}{named}", field.name(), field.number())
}

fn enum_lines(scope: &str, values: &EnumDescriptorProto) -> Vec<String> {
    let name = format!("{scope}.{}", values.name());
    values.value.iter().map(|value| format!("{name}.{} = {}", value.name(), value.number())).collect()
}
