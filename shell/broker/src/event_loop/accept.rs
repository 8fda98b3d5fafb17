//! Connections: accepted, dealt to the loops in turn, and closed.

use std::io;
use std::time::Duration;

use chronik_model::{Mono, Now, Principal};
use chronik_node::{Client, ClusterView, ConnectionId, FrontendInput};
use chronik_ports::tls::Channel;
use chronik_runtime::log;
use chronik_security::authorizer::Subject;
use chronik_security::groups::Groups;
use chronik_settings::Place;
use mio::net::TcpStream;
use mio::{Interest, Token};

use super::EventLoop;
use super::connection::Connection;
use super::encrypted::Encrypted;
use crate::connection_limits::{Accepted, Refusal, UserLimits};
use crate::hub::LoopMessage;

/// How long to wait for files, or whatever else was missing to accept a connection.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// Connections are looked at for idleness no more often than this, so that many of them are closed at once.
const SWEEP_GAP: Duration = Duration::from_secs(1);

impl EventLoop {
    /// Accepts all who wait at a listener.
    pub(super) fn accept(&mut self, now: Now, place: usize) {
        loop {
            let Some((listener, socket)) = self.listeners.get(place) else {
                return;
            };
            let (stream, client) = match socket.accept() {
                Ok((stream, address)) => (stream, client(*listener, address)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                // The client went away while it waited.
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
                Err(error) => {
                    self.log_close(None, format!("not accepted: {error}"));
                    // Nothing tells of those who wait already.
                    self.accept_again = Some(now.mono + ACCEPT_RETRY);
                    return;
                }
            };
            let most = self.config.max_connections;
            let Some(view) = self.hub.view() else { return };
            let entered = if Some(client.listener) == self.config.broker_listener {
                self.hub.connections.enter_broker(most)
            } else {
                (self.hub.connections).enter(
                    &client.host,
                    1,
                    most,
                    &self.config.room.applied_to(view.broker.network),
                )
            };
            let pass = match entered {
                Ok(pass) => pass,
                Err(refusal) => {
                    self.note_refusal(&client.host, &refusal);
                    continue;
                }
            };
            let accepted = Accepted {
                stream,
                client,
                pass,
            };
            // The loop that copies from other leaders gets no connections beside that, if there is another loop.
            let first = usize::from(self.fetcher.is_some() && self.config.loop_count > 1);
            let turn = (self.next_loop % self.config.loop_count.max(1)).max(first);
            self.next_loop = turn + 1;
            if turn == self.config.index {
                self.adopt(now, accepted);
            } else if let Some(other) = self.hub.loops().get(turn) {
                other.send([LoopMessage::Accepted(accepted)]);
            }
        }
    }

    /// Takes a connection that was accepted.
    pub(super) fn adopt(&mut self, now: Now, accepted: Accepted) {
        self.catch_up(now);
        let held_until = self.frontend.count_connection(now, &accepted.client);
        let port = self.hub.tls.at(Place::Listener(accepted.client.listener));
        // One that is above its quota is never read, so it costs no handshake.
        if let Some(port) = port.filter(|_| held_until.is_none()).cloned() {
            return self.begin_handshake(now, accepted, port);
        }
        if let Some((id, until)) = self.serve(now, accepted, None).zip(held_until) {
            self.frontend.turn_away(id, until);
        }
    }

    /// Takes a connection that was made within this process. It has no TLS, whatever its listener has.
    pub(super) fn adopt_inside(&mut self, now: Now, stream: TcpStream, client: Client) {
        let Some(view) = self.hub.view() else { return };
        let most = self.config.max_connections;
        // Both of its ends are files of this process.
        let network = self.config.room.applied_to(view.broker.network);
        match (self.hub.connections).enter(&client.host, 2, most, &network) {
            Ok(pass) => {
                _ = self.serve(
                    now,
                    Accepted {
                        stream,
                        client,
                        pass,
                    },
                    None,
                )
            }
            Err(refusal) => self.note_refusal(&client.host, &refusal),
        }
    }

    /// Serves a connection from here on, unless it can not be watched.
    pub(super) fn serve(
        &mut self,
        now: Now,
        accepted: Accepted,
        channel: Option<Box<Channel>>,
    ) -> Option<ConnectionId> {
        let Accepted {
            mut stream,
            client,
            pass,
        } = accepted;
        // The client may know of a new limit from another loop.
        self.catch_up(now);
        let index = self.free.pop().unwrap_or_else(|| {
            self.connections.push(None);
            u32::try_from(self.connections.len() - 1).unwrap_or(u32::MAX)
        });
        self.generation = self.generation.wrapping_add(1);
        let id = ConnectionId {
            index,
            generation: self.generation,
        };
        // Replies are whole when they are written: waiting for more would only delay them.
        drop(stream.set_nodelay(true));
        send_unpaced_if_local(&stream);
        // Clients that are gone without a word would keep their places for ever where idle ones may stay.
        let _kept_alive = rustix::net::sockopt::set_socket_keepalive(&stream, true);
        let interest = Interest::READABLE.add(Interest::WRITABLE);
        if let Err(error) =
            self.poll
                .registry()
                .register(&mut stream, Token(index as usize), interest)
        {
            log!(WARN, %error, "a connection can not be watched");
            self.free.push(index);
            return None;
        }
        let tls = channel.map(|it| Box::new(Encrypted::new(*it, &self.hub.memory)));
        let (socket, most) = ((stream, tls, client.listener), self.config.max_frame_bytes);
        let mut connection = Connection::new(id, socket, pass, most, now.mono);
        if let Some(before_login) = self.frontend.max_bytes_before_login(&client) {
            connection.allow_frames(most.min(before_login), true);
        }
        let is_known = !connection.is_stranger;
        if let Some(place) = self.connections.get_mut(index as usize) {
            *place = Some(connection);
        }
        if is_known {
            self.identify(id, &client.host, &client.principal, &client.groups);
        }
        self.counters.connection_opened(client.listener);
        self.step(now, FrontendInput::Connected(id, client));
        if let (Some(traffic), Some(connection)) = (self.frontend.traffic(id), self.connection(id))
        {
            connection.traffic = traffic;
        }
        self.unread.push_back(id);
        Some(id)
    }

    /// Holds a connection to the limits of its user, who has just become known. One that is refused is not read any more.
    pub(super) fn identify(
        &mut self,
        id: ConnectionId,
        host: &str,
        user: &Principal,
        groups: &Groups,
    ) {
        let Some(view) = self.hub.view().filter(|_| !user.is_of_node()) else {
            return;
        };
        let network = self.config.room.applied_to(view.broker.network);
        let all = network.max_connections.min(self.config.max_connections);
        let who = Subject {
            principal: user,
            groups,
            host,
        };
        let is_super_user = (view.authorizer.as_ref()).is_some_and(|it| it.is_super(who));
        let limits = (!is_super_user).then_some(UserLimits {
            own: network.max_connections_per_user,
            all: (*user != Principal::ANONYMOUS).then_some(all),
        });
        let Some(connection) = self.connection(id) else {
            return;
        };
        if let Err(refusal) =
            (connection.pass).identify(&user.name, groups.names(), view.image.teams(), limits)
        {
            connection.closing = true;
            self.dirty.push(id.index);
            self.note_refusal(host, &refusal);
        }
    }

    /// One warning for each limit and user, however many connections are refused.
    fn note_refusal(&self, client: &str, refusal: &Refusal) {
        self.hub.connections.count_refusal(refusal);
        let (user, reason) = (refusal.user.as_str(), refusal.why.as_str());
        if let Some(suppressed) = self.hub.admit_trouble(format!("{} {user}", refusal.limit)) {
            log!(WARN, client, user, reason, suppressed, "connection refused");
        }
    }

    /// Closes a connection, whatever it still had to say.
    pub(super) fn close(&mut self, now: Now, id: ConnectionId) {
        let Some(place) = self.connections.get_mut(id.index as usize) else {
            return;
        };
        let Some(mut connection) = place.take_if(|connection| connection.id == id) else {
            return;
        };
        if let Some(tls) = &mut connection.tls {
            tls.channel.close(&connection.stream);
        }
        drop(self.poll.registry().deregister(&mut connection.stream));
        self.free.push(id.index);
        self.counters.connection_closed(connection.listener);
        self.step(now, FrontendInput::Closed(id));
    }

    /// Takes the limits of connections from a view.
    pub(super) fn follow_settings(&mut self, now: Now, view: &ClusterView) {
        self.config.max_frame_bytes = u32::try_from(view.max_request_bytes()).unwrap_or(u32::MAX);
        let idle_ms = view.broker.network.connections_max_idle_ms;
        let idle = idle_ms.map(|ms| Duration::from_millis(ms.unsigned_abs()));
        if std::mem::replace(&mut self.config.idle, idle) != idle {
            self.next_sweep = now.mono;
        }
    }

    /// Closes connections that have been idle for too long, and says when to look again.
    pub(super) fn close_idle(&mut self, now: Now) {
        let Some(idle) = self.config.idle else { return };
        let idle_ids: Vec<ConnectionId> = self
            .connections
            .iter()
            .flatten()
            .filter(|connection| now.mono.since(connection.last_active) >= idle)
            .map(|connection| connection.id)
            .collect();
        for id in idle_ids {
            self.close(now, id);
        }
        let connections = self.connections.iter().flatten();
        let oldest = connections.map(|connection| connection.last_active).min();
        self.next_sweep = next_sweep(now.mono, idle, oldest);
    }
}

/// When the connection that was active the longest ago may have been idle for too long. Those that come later are active
/// later.
fn next_sweep(now: Mono, idle: Duration, oldest: Option<Mono>) -> Mono {
    (oldest.unwrap_or(now) + idle).max(now + SWEEP_GAP)
}

/// Has what goes to a client on this machine sent without pacing. BBR, which some systems have for all connections, sends
/// by a timer, bit by bit, so that queues in the network stay short. There is no network here, and a consumer of what is
/// cached cost three times as much of the processor.
fn send_unpaced_if_local(stream: &TcpStream) {
    let ends = stream
        .peer_addr()
        .and_then(|client| Ok((client, stream.local_addr()?)));
    if ends.is_ok_and(|(client, local)| client.ip() == local.ip()) {
        // Every Linux has it, for everybody. Without it the connection is as the system would have it.
        let _chosen = rustix::net::sockopt::set_tcp_congestion(stream, "reno");
    }
}

fn client(listener: usize, address: std::net::SocketAddr) -> Client {
    let host = address.ip().to_canonical().to_string();
    Client {
        port: address.port(),
        ..Client::anonymous(listener, &host)
    }
}

#[cfg(test)]
mod tests {
    use rustix::net::sockopt::tcp_congestion;

    use super::*;

    #[test]
    fn nothing_is_paced_on_its_way_to_the_same_machine() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let _client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (stream, _) = listener.accept().unwrap();
        let stream = TcpStream::from_std(stream);
        send_unpaced_if_local(&stream);
        assert_eq!(tcp_congestion(&stream).unwrap(), "reno");
    }

    #[test]
    fn idle_connections_are_looked_at_when_the_first_is_due() {
        let at = |seconds: u64| Mono(0) + Duration::from_secs(seconds);
        let check = |idle, oldest: Option<u64>, expected| {
            let found = next_sweep(at(100), Duration::from_secs(idle), oldest.map(at));
            assert_eq!(found, at(expected), "{idle} {oldest:?}");
        };
        check(8, Some(100), 108);
        check(8, Some(95), 103);
        check(600, Some(40), 640);
        check(600, None, 700);
        // Many that are due one behind the other.
        check(8, Some(92), 101);
        check(0, Some(100), 101);
    }
}
