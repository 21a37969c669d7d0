//! Files that a worker serves without a thread. The function of `hide_files` runs in each lookup on a thread.

use std::fs;
use std::os::unix::fs::symlink;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, Instant};

use super::*;
use crate::bench::until;

#[tokio::test]
async fn a_cached_file_needs_no_thread_and_every_change_shows_at_once() {
    static LOOKUPS: AtomicUsize = AtomicUsize::new(0);
    for (length, directory) in [(10, "v1"), (200_000, "current")] {
        let (old, new) = (noise(length), vec![b'n'; length]);
        let names = ["edited", "replaced", "removed", "moved/a", "a.js", "released"];
        let server = Server::start(&[]);
        names.iter().for_each(|name| server.write(&format!("v1/{name}"), &old));
        symlink("v1", server.path("current")).unwrap();
        server.bench.control.hide_files(|_, _| {
            LOOKUPS.fetch_add(1, SeqCst);
            false
        });
        server.route(&format!("file:{}", server.path(directory).display()));
        // One connection stays on one worker.
        let mut client = server.bench.https2(HOST).await;
        let mut get = async |name: &str| {
            let mut request = request2("GET", HOST, &format!("/{name}"));
            request.headers_mut().insert("accept-encoding", "gzip".parse().unwrap());
            let response = client.send_request(request).await.unwrap();
            (response.status().as_u16(), response.collect().await.unwrap().to_bytes().to_vec())
        };
        let began = Instant::now();
        for name in names {
            loop {
                let before = LOOKUPS.load(SeqCst);
                assert!(get(name).await.1 == old && began.elapsed() < SOON * 3, "{name} is not served from the cache");
                if LOOKUPS.load(SeqCst) == before {
                    break;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        let rename = |from, to| fs::rename(server.path(from), server.path(to)).unwrap();

        let time = server.path("v1/edited").metadata().unwrap().modified().unwrap();
        server.write("v1/edited", &new);
        fs::File::open(server.path("v1/edited")).unwrap().set_modified(time).unwrap();
        server.write("next", &new);
        rename("next", "v1/replaced");
        server.write("v1/a.js.gz", &new);
        for name in ["edited", "replaced", "a.js"] {
            assert!(get(name).await.1 == new, "{name}");
        }

        fs::remove_file(server.path("v1/removed")).unwrap();
        // The file itself does not change, but is now outside.
        rename("v1/moved", "moved");
        symlink("../moved", server.path("v1/moved")).unwrap();
        for name in ["removed", "moved/a", "moved/a"] {
            assert_eq!(get(name).await.0, 404, "{name}");
        }

        assert!(get("released").await.1 == old);
        server.write("v2/released", &new);
        rename(directory, "former");
        symlink("v2", server.path(directory)).unwrap();
        assert!(get("released").await.1 == new);
    }
}

#[tokio::test]
async fn a_slow_lookup_does_not_block_its_worker() {
    static IS_BLOCKED: AtomicBool = AtomicBool::new(false);
    let server = Server::start(&[("slow", b""), ("other", b"")]);
    server.bench.control.hide_files(|path, _| {
        let began = Instant::now();
        if path.ends_with("slow") {
            IS_BLOCKED.store(true, SeqCst);
            while IS_BLOCKED.load(SeqCst) && began.elapsed() < SOON * 2 {
                std::thread::sleep(Duration::from_millis(5));
            }
            IS_BLOCKED.store(false, SeqCst);
        }
        false
    });
    server.route(&server.on_disk());
    let mut client = server.bench.https2(HOST).await;
    let slow = tokio::spawn(client.send_request(request2("GET", HOST, "/slow")));
    until("the lookup blocks", || IS_BLOCKED.load(SeqCst)).await;
    assert_eq!(client.send_request(request2("GET", HOST, "/other")).await.unwrap().status(), 200);
    assert!(IS_BLOCKED.swap(false, SeqCst));
    assert_eq!(slow.await.unwrap().unwrap().status(), 200);
}
