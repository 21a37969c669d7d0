//! Media types by file extension.

use std::cmp::Reverse;

use http::HeaderValue;

use super::is_served;
use crate::input::{self, Input};
use crate::parsed::Parsed;

/// `files.types`: paths with their first slash, then extensions with their dot, the longest first.
#[derive(Default)]
pub struct MediaTypes(Vec<(String, HeaderValue)>);

impl MediaTypes {
    /// Sorts the entries of `files.types`.
    pub fn new(mut types: Vec<(String, HeaderValue)>) -> MediaTypes {
        types.iter_mut().filter(|(name, _)| !name.starts_with(['/', '.'])).for_each(|(name, _)| name.insert(0, '.'));
        types.sort_by_key(|(name, _)| Reverse((name.starts_with('/'), name.len())));
        MediaTypes(types)
    }

    /// `path` has no first slash.
    pub fn of(&self, path: &str) -> Option<&HeaderValue> {
        let matches = |name: &str| match name.strip_prefix('/') {
            Some(name) => name == path,
            None => path.get(path.len().saturating_sub(name.len())..).is_some_and(|end| end.eq_ignore_ascii_case(name)),
        };
        self.0.iter().find(|(name, _)| matches(name)).map(|(_, value)| value)
    }
}

/// Checks the names in `types` of the object `files`.
pub(crate) fn check_names(files: &Input<'_>, _parsed: &Parsed) -> input::Result<()> {
    let Some(types) = files.get("types") else { return Ok(()) };
    let is_valid = |name: &str| match name.strip_prefix('/') {
        Some(path) => is_served(path) && !path.contains('*'),
        None => is_served(name.strip_prefix('.').unwrap_or(name)) && !name.contains(['/', '*', ' ', ',']),
    };
    match types.entries()?.into_iter().find(|(name, _)| !is_valid(name)) {
        Some((_, entry)) => {
            Err(entry.fault("is not a valid name: write one extension such as crt, or a path such as /feed"))
        }
        None => Ok(()),
    }
}

/// The media type of a file.
#[derive(Clone, Copy)]
pub struct MediaType {
    /// The value for `Content-Type`.
    pub name: &'static str,
    /// Whether such files may have compressed variants.
    pub is_compressible: bool,
}

const HTML: &str = "text/html; charset=utf-8";
const UNKNOWN: &str = "application/octet-stream";

impl MediaType {
    /// By the name of the file.
    pub fn of(path: &str) -> MediaType {
        let name = path.rsplit('/').next().unwrap_or_default();
        let extension = match name.rsplit_once('.') {
            Some((_, extension)) => extension,
            None if name == "apple-app-site-association" || path.contains(".well-known/matrix/") => "json",
            None => "",
        };
        let extension = extension.to_ascii_lowercase();
        match compressible(&extension) {
            Some(name) => MediaType { name, is_compressible: true },
            None => MediaType { name: binary(&extension), is_compressible: false },
        }
    }

    /// Whether it is an image, audio, video, a font or a PDF.
    pub fn is_media(self) -> bool {
        ["image/", "audio/", "video/", "font/", "application/pdf"].iter().any(|start| self.name.starts_with(start))
    }

    /// Whether it is media, an archive or another known type that is no text.
    pub fn is_binary(self) -> bool {
        self.is_media() || self.name == "application/wasm" || !self.is_compressible && self.name != UNKNOWN
    }

    /// Whether it is a script, a style or a font.
    pub fn is_page_code(self) -> bool {
        let starts = ["text/javascript", "application/wasm", "text/css", "font/", "application/vnd.ms-fontobject"];
        starts.iter().any(|start| self.name.starts_with(start))
    }

    /// Whether it is HTML.
    pub fn is_html(self) -> bool {
        self.name == HTML
    }
}

fn compressible(extension: &str) -> Option<&'static str> {
    Some(match extension {
        "html" | "htm" => HTML,
        "css" => "text/css; charset=utf-8",
        "js" | "mjs" | "cjs" => "text/javascript; charset=utf-8",
        "txt" | "text" | "log" | "asc" | "sh" => "text/plain; charset=utf-8",
        "md" | "markdown" => "text/markdown; charset=utf-8",
        "csv" => "text/csv; charset=utf-8",
        "tsv" => "text/tab-separated-values; charset=utf-8",
        "ics" => "text/calendar; charset=utf-8",
        "vcf" => "text/vcard; charset=utf-8",
        "vtt" => "text/vtt; charset=utf-8",
        "json" | "map" => "application/json",
        "jsonld" => "application/ld+json",
        "geojson" => "application/geo+json",
        "webmanifest" => "application/manifest+json",
        "xml" | "xsd" => "application/xml",
        "xsl" | "xslt" => "application/xslt+xml",
        "xhtml" => "application/xhtml+xml",
        "rss" => "application/rss+xml",
        "atom" => "application/atom+xml",
        "mpd" => "application/dash+xml",
        "m3u8" => "application/vnd.apple.mpegurl",
        "yaml" | "yml" => "application/yaml",
        "toml" => "application/toml",
        "rtf" => "application/rtf",
        "wasm" => "application/wasm",
        "eot" => "application/vnd.ms-fontobject",
        "ttf" => "font/ttf",
        "otf" => "font/otf",
        "svg" => "image/svg+xml",
        "ico" => "image/vnd.microsoft.icon",
        "bmp" => "image/bmp",
        "gltf" => "model/gltf+json",
        _ => return None,
    })
}

fn binary(extension: &str) -> &'static str {
    match extension {
        "png" => "image/png",
        "apng" => "image/apng",
        "jpg" | "jpeg" => "image/jpeg",
        "gif" => "image/gif",
        "webp" => "image/webp",
        "avif" => "image/avif",
        "jxl" => "image/jxl",
        "heic" => "image/heic",
        "tif" | "tiff" => "image/tiff",
        "woff" => "font/woff",
        "woff2" => "font/woff2",
        "mp3" => "audio/mpeg",
        "m4a" => "audio/mp4",
        "aac" => "audio/aac",
        "ogg" | "oga" | "opus" => "audio/ogg",
        "flac" => "audio/flac",
        "wav" => "audio/wav",
        "mp4" | "m4v" => "video/mp4",
        "m4s" => "video/iso.segment",
        "ts" => "video/mp2t",
        "mpg" | "mpeg" => "video/mpeg",
        "webm" => "video/webm",
        "ogv" => "video/ogg",
        "mov" => "video/quicktime",
        "3gp" => "video/3gpp",
        "mkv" => "video/matroska",
        "avi" => "video/x-msvideo",
        "glb" => "model/gltf-binary",
        "pdf" => "application/pdf",
        "crt" | "der" => "application/x-x509-ca-cert",
        "epub" => "application/epub+zip",
        "zip" => "application/zip",
        "gz" | "tgz" => "application/gzip",
        "zst" => "application/zstd",
        "xz" => "application/x-xz",
        "bz2" => "application/x-bzip2",
        "7z" => "application/x-7z-compressed",
        "tar" => "application/x-tar",
        "jar" => "application/java-archive",
        "apk" => "application/vnd.android.package-archive",
        "deb" => "application/vnd.debian.binary-package",
        "doc" => "application/msword",
        "xls" => "application/vnd.ms-excel",
        "docx" => "application/vnd.openxmlformats-officedocument.wordprocessingml.document",
        "xlsx" => "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet",
        "pptx" => "application/vnd.openxmlformats-officedocument.presentationml.presentation",
        "odt" => "application/vnd.oasis.opendocument.text",
        "ods" => "application/vnd.oasis.opendocument.spreadsheet",
        "odp" => "application/vnd.oasis.opendocument.presentation",
        _ => UNKNOWN,
    }
}
