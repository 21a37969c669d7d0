//! What a directory listing asks of the disk.

use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixListener;

use roo_route::files::path::ListingFilter;
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};

use super::*;

/// How often a file of the watched directory was opened since the last call.
fn opened_files(watch: &OwnedFd) -> usize {
    let mut buffer = [MaybeUninit::uninit(); 4096];
    let mut events = inotify::Reader::new(watch, &mut buffer);
    let mut count = 0;
    while let Ok(event) = events.next() {
        count += usize::from(!event.events().contains(ReadFlags::ISDIR));
    }
    count
}

#[tokio::test]
async fn a_listing_opens_no_listed_file() {
    let server = Server::start(&[]);
    (0..50).for_each(|number| server.write(&format!("{number}.txt"), b"public"));
    server.write("7.txt", b"secret");
    server.bench.control.hide_files(|path, _| std::fs::read(path).is_ok_and(|content| content == b"secret"));
    server.rules(&server.on_disk(), &[("", json!({"files": {"list": true}}))]);
    let watch = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC).unwrap();
    inotify::add_watch(&watch, server.path(""), WatchFlags::OPEN).unwrap();

    assert_eq!(outcome(&server.get("/", &[]).await).1.matches("href=").count(), 50);
    assert_eq!(opened_files(&watch), 0);

    assert_eq!(server.get("/7.txt", &[]).await.status, 404);
    assert!(opened_files(&watch) > 0);
}

#[tokio::test]
async fn a_listing_hides_private_files_also_behind_a_link() {
    let server = Server::start(&[]);
    for name in ["a.txt", "a.backup", "old.backup/a.txt", "data/key"] {
        server.write(name, b"content");
    }
    for (link, target) in [("to-public", "a.txt"), ("to-name", "a.backup"), ("to-data", "data/key"), ("to-none", "x")] {
        symlink(target, server.path(link)).unwrap();
    }
    let _socket = UnixListener::bind(server.path("s")).unwrap();
    server.bench.control.filter_listings(ListingFilter {
        hides_entries_of: |directory| directory.ends_with("data"),
        hides_name: |file| file.extension().is_some_and(|it| it == "backup"),
    });
    server.rules(&server.on_disk(), &[("", json!({"files": {"list": true}}))]);

    for (path, expected) in [("/", &["data/", "old.backup/", "a.txt", "to-public"][..]), ("/data/", &["../"][..])] {
        let page = server.get(path, &[]).await;
        let links: Vec<&str> =
            outcome(&page).1.split("href=\"").skip(1).map(|rest| rest.split('"').next().unwrap()).collect();
        assert_eq!(links, expected);
    }
    assert!(outcome(&server.get("/", &[]).await).1.contains("to-public</a><td align=\"right\">7\n"));
}
