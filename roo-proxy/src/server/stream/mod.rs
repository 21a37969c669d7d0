//! TCP and UDP routes: their ports, connections and sessions.

mod copy;
pub(super) mod hello;
pub(crate) mod ports;
mod postgres;
mod probing;
mod record;
pub(crate) mod tcp;
mod udp;
mod udp_queue;
mod udp_socket;

use std::io;
use std::rc::Rc;
use std::sync::Arc;

use roo_route::Transport;
use socket2::Socket;

use crate::net::listener::set_inherited_options;
use crate::worker::Worker;
use crate::worker::stream_ports::Port;

/// Serves this worker's share of the sockets of each port that is opened, until the drain.
pub(crate) async fn listen(worker: &Rc<Worker>) {
    let following = async {
        worker.stop.opened.cancelled().await;
        let ports = &worker.shared.stream_ports;
        let (mut open, mut newest) = (ports.open.subscribe(), 0);
        loop {
            for own in open.borrow_and_update().iter() {
                if own.id <= newest {
                    continue;
                }
                newest = own.id;
                // The port is part of the sum so that single sockets spread over the workers.
                let sockets = (usize::from(own.port.address.port())..).zip(&own.sockets);
                for (_, socket) in sockets.filter(|(place, _)| place % ports.workers == worker.index) {
                    if let Err(error) = start(worker, own.port.clone(), socket) {
                        tracing::error!(address = %own.port.address, %error, "a worker cannot listen on a port");
                    }
                }
            }
            if open.changed().await.is_err() {
                return;
            }
        }
    };
    worker.stop.drain.run_until_cancelled(following).await;
}

fn start(worker: &Rc<Worker>, port: Arc<Port>, socket: &Socket) -> io::Result<()> {
    let socket = socket.try_clone()?;
    match port.transport {
        Transport::Tcp => {
            // An earlier release may have opened it.
            set_inherited_options(&socket);
            let listener = tokio::net::TcpListener::from_std(socket.into())?;
            worker.tracker.spawn_local(tcp::accept(worker.clone(), port, listener));
        }
        Transport::Udp => {
            let socket = udp_socket::PortSocket::new(socket, port.address)?;
            worker.tracker.spawn_local(udp::receive(worker.clone(), port, socket));
        }
    }
    Ok(())
}

/// Resolves when the port takes no new clients.
async fn closed(worker: &Worker, port: &Port) {
    let stopped = match port.transport {
        Transport::Tcp => &worker.stop.tcp_closed,
        Transport::Udp => &worker.stop.drain,
    };
    stopped.run_until_cancelled(port.closed.cancelled()).await;
}
