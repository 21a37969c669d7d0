//! Valid values of each field, for forms, error messages and generated tests.

use serde_json::{Value, json};

use super::field::{Field, Kind};

impl Field {
    /// Valid values that differ from the default. Empty for an object, whose children have them.
    pub fn examples(&self) -> Vec<Value> {
        match self.kind {
            _ if !self.examples.is_empty() => {
                self.examples.iter().map(|text| serde_json::from_str(text).unwrap_or_else(|_| json!(text))).collect()
            }
            Kind::Flag | Kind::FlagOrText | Kind::Switch => vec![json!(true)],
            Kind::Choice(names) => names.iter().skip(1).map(|name| json!(name)).collect(),
            _ => Vec::new(),
        }
    }

    /// A document with the first example and the fields that it needs. It is valid once it has a `to`.
    pub fn example_document(&self) -> Value {
        let mut document = json!({});
        self.add_example(&mut document);
        document
    }

    /// Sets the field to its first example in `document`, unless it is set, and adds the fields that it needs.
    pub fn add_example(&self, document: &mut Value) {
        if self.is_in(document) {
            return;
        }
        let Some(example) = self.examples().into_iter().next() else {
            return self.children().take(1).for_each(|child| child.add_example(document));
        };
        let mut place = &mut *document;
        for name in self.path.split('.') {
            if !place.is_object() {
                *place = json!({});
            }
            place = &mut place[name];
        }
        *place = example;
        let parent = self.parent();
        for sibling in parent.iter().flat_map(|parent| parent.children()).filter(|sibling| sibling.is_required) {
            sibling.add_example(document);
        }
        for field in [Some(self), parent].into_iter().flatten() {
            if !field.needs().any(|needed| needed.is_in(document)) {
                field.needs().take(1).for_each(|needed| needed.add_example(document));
            }
        }
    }

    fn is_in(&self, document: &Value) -> bool {
        self.path.split('.').try_fold(document, |value, name| value.get(name)).is_some()
    }
}
