//! What lives in the world beside brokers: clients, as machines that see bytes and time only.

use bytes::Bytes;
use chronik_model::Mono;

use crate::history::Fact;

/// One actor, counted from 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ActorId(pub u16);

/// One broker, counted from 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BrokerId(pub u16);

impl BrokerId {
    /// Its id in the cluster, which counts from 1.
    #[must_use]
    pub const fn node_id(self) -> i32 {
        self.0 as i32 + 1
    }

    /// The broker that has this id in the cluster.
    #[must_use]
    pub fn of_node(id: i32) -> Option<Self> {
        u16::try_from(id - 1).ok().map(Self)
    }
}

/// Where clients connect to a broker. Most runs have the first one only.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Listener {
    /// Open to all, and used by other brokers too. Its clients are super users.
    Plain,
    /// Open to all, and forwards.
    Forwarding,
    /// Asks for a login.
    Login,
    /// Asks for a login, and forwards.
    ForwardingLogin,
}

impl Listener {
    /// Every listener, in the order in which brokers count them.
    pub const ALL: [Self; 4] = [
        Self::Plain,
        Self::Forwarding,
        Self::Login,
        Self::ForwardingLogin,
    ];

    /// Its name in settings.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAINTEXT",
            Self::Forwarding => "FORWARDING",
            Self::Login => "LOGIN",
            Self::ForwardingLogin => "FORWARDING_LOGIN",
        }
    }

    /// Whether its clients reach one broker only.
    #[must_use]
    pub const fn forwards(self) -> bool {
        matches!(self, Self::Forwarding | Self::ForwardingLogin)
    }

    /// Whether its clients have to log in.
    #[must_use]
    pub const fn has_login(self) -> bool {
        matches!(self, Self::Login | Self::ForwardingLogin)
    }
}

/// A connection, named by the actor that opens it. No actor uses a number twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Link(pub u32);

/// What an actor is told.
#[derive(Debug, Clone)]
pub enum ActorInput {
    /// Its deadline has passed, or the world begins.
    Tick,
    /// The connection stands.
    Opened(Link),
    /// Bytes in order, cut anywhere.
    Received(Link, Bytes),
    /// The broker has read so many more bytes of it. Only where links have a throughput.
    Drained(Link, usize),
    /// The connection was refused, closed or reset; nothing more comes from it.
    Lost(Link),
    /// The faults are over: finish what is under way, begin nothing new.
    WindDown,
}

/// What an actor does with connections, in order.
#[derive(Debug, Clone)]
pub enum LinkOp {
    /// Connect to a broker; [`ActorInput::Opened`] or [`ActorInput::Lost`] follows, or nothing for as
    /// long as the network is cut.
    Open(Link, BrokerId, Listener),
    /// Write bytes.
    Send(Link, Bytes),
    /// Close it; nothing more is heard of it.
    Close(Link),
}

/// What an actor wants done, and what it saw.
#[derive(Debug, Default)]
pub struct ActorOutputs {
    /// Operations on connections.
    pub links: Vec<LinkOp>,
    /// For the history, in order.
    pub facts: Vec<Fact>,
}

/// A client, as a machine that sees bytes and time only.
pub trait Actor: std::fmt::Debug {
    /// Takes one input.
    fn step(&mut self, now: Mono, input: ActorInput, out: &mut ActorOutputs);

    /// When [`ActorInput::Tick`] is wanted next.
    fn deadline(&self) -> Option<Mono>;

    /// After [`ActorInput::WindDown`]: whether nothing is left to do.
    fn is_done(&self) -> bool;

    /// One line on what it waits for, for whoever asks why a run does not end.
    fn state(&self) -> String;

    /// Requests that it has sent, or other things of which it saw the end.
    fn operations(&self) -> u64 {
        0
    }
}
