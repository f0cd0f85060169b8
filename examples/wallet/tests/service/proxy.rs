//! A slow and unreliable network between the service and the server.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

/// In each direction.
const DELAY: Duration = Duration::from_millis(40);
/// Of so many requests and responses, one is dropped with its connection.
const PACKETS_PER_DROP: usize = 101;

pub struct Proxy {
    pub url: String,
    packets: Arc<AtomicUsize>,
}

impl Proxy {
    pub fn start(server_url: &str) -> io::Result<Self> {
        let target = server_url.trim_start_matches("http://").to_owned();
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let url = format!("http://{}", listener.local_addr()?);
        let packets = Arc::new(AtomicUsize::new(0));
        let counter = packets.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                drop(connect(&client, &target, &counter));
            }
        });
        Ok(Self { url, packets })
    }

    pub fn drops(&self) -> usize {
        self.packets.load(Ordering::Relaxed) / PACKETS_PER_DROP
    }
}

fn connect(client: &TcpStream, target: &str, packets: &Arc<AtomicUsize>) -> io::Result<()> {
    let server = TcpStream::connect(target)?;
    for [from, to] in [[client, &server], [&server, client]] {
        let from = from.try_clone()?;
        let to = to.try_clone()?;
        let packets = packets.clone();
        thread::spawn(move || {
            drop(pass_on(&from, &to, &packets));
            drop(from.shutdown(Shutdown::Both));
            drop(to.shutdown(Shutdown::Both));
        });
    }
    Ok(())
}

fn pass_on(mut from: &TcpStream, mut to: &TcpStream, packets: &AtomicUsize) -> io::Result<()> {
    let mut packet = vec![0; 1 << 16];
    loop {
        let length = from.read(&mut packet)?;
        if length == 0
            || (packets.fetch_add(1, Ordering::Relaxed) + 1).is_multiple_of(PACKETS_PER_DROP)
        {
            return Ok(());
        }
        thread::sleep(DELAY);
        to.write_all(&packet[..length])?;
    }
}
