//! Reduces JSON to the names and types in it.

use serde_json::{Deserializer, Value};

use crate::interface::Entries;

/// One entry for each field of the JSON documents in `text`. Empty if it is not JSON.
pub fn fields(label: &str, text: &str) -> Entries {
    let documents = Deserializer::from_str(text).into_iter().map_while(Result::ok);
    documents.flat_map(|document| leaves(&format!("{label} "), &document)).collect()
}

fn leaves(path: &str, value: &Value) -> Vec<String> {
    match value {
        Value::Object(fields) => {
            fields.iter().flat_map(|(name, it)| leaves(&format!("{path}.{name}"), it)).collect()
        }
        Value::Array(items) => {
            let inner = items.iter().flat_map(|item| leaves(&format!("{path}[]"), item));
            inner.chain([format!("{} array", path.trim_end())]).collect()
        }
        Value::Null => vec![format!("{path} null")],
        Value::Bool(_) => vec![format!("{path} boolean")],
        Value::Number(_) => vec![format!("{path} number")],
        Value::String(_) => vec![format!("{path} string")],
    }
}

/// The operations, parameters, properties and enumerated values of an OpenAPI document.
pub fn described(path: &str, value: &Value) -> Entries {
    let items = value.as_array().into_iter().flatten();
    let mut found: Entries = items.flat_map(|item| described(path, item)).collect();
    for (key, inner) in value.as_object().into_iter().flatten() {
        match (key.as_str(), inner) {
            ("example" | "examples", _) => {}
            ("name" | "operationId", Value::String(name)) => {
                found.insert(format!("{path} {name}"));
            }
            ("enum", Value::Array(values)) => {
                found.extend(values.iter().map(|value| format!("{path} = {value}")));
            }
            ("properties" | "headers", Value::Object(properties)) => {
                for (name, schema) in properties {
                    let path = format!("{path} .{name}");
                    found.extend(described(&path, schema));
                    found.insert(path);
                }
            }
            ("paths" | "components" | "schemas" | "schema" | "content", _) => {
                found.extend(described(path, inner));
            }
            _ => found.extend(described(&format!("{path} {key}"), inner)),
        }
    }
    found
}
