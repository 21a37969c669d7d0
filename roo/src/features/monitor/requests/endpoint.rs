//! Folds the IDs in a path, so that `/invoices/4711` and `/invoices/4712` count as the endpoint `/invoices/{id}`.

/// The length of Docker's short IDs. Shorter text of hexadecimal digits may be a word, such as `decade`.
const HEXADECIMAL_DIGITS_MIN: usize = 12;

pub(super) fn of_path(path: &str) -> String {
    let mut endpoint = String::with_capacity(path.len());
    for (index, segment) in path.split('/').enumerate() {
        if index > 0 {
            endpoint.push('/');
        }

        // `4711.pdf` has an ID and an extension, but `2.0` is a version.
        let (stem, suffix) = segment.split_at(segment.find(['.', ';']).unwrap_or(segment.len()));
        let is_version = suffix.as_bytes().get(1).is_some_and(u8::is_ascii_digit);
        if is_id(stem) && !is_version {
            endpoint.push_str("{id}");
            endpoint.push_str(suffix);
        } else {
            endpoint.push_str(segment);
        }
    }
    endpoint
}

fn is_id(text: &str) -> bool {
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    is_number || (text.len() >= HEXADECIMAL_DIGITS_MIN && is_hexadecimal(text)) || is_uuid(text)
}

fn is_hexadecimal(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn is_uuid(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) && text.split('-').all(is_hexadecimal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_uuids_and_long_hexadecimal_segments_are_folded() {
        for (path, endpoint) in [
            ("/invoices/4711/items/2/", "/invoices/{id}/items/{id}/"),
            ("/users/550E8400-e29b-41d4-a716-446655440000", "/users/{id}"),
            ("/posts/507f1f77bcf86cd799439011", "/posts/{id}"),
            ("/invoices/4711.pdf", "/invoices/{id}.pdf"),
            ("/cart/7;jsessionid=***", "/cart/{id};jsessionid=***"),
        ] {
            assert_eq!(of_path(path), endpoint);
        }
        for path in ["", "/", "//", "*", "/v1/decade", "/api/2.0/a", "/2027-03-05", "/.env", "/a/{id}", "/s3/404page"] {
            assert_eq!(of_path(path), path);
        }
    }
}
