//! Describes a case: the setting, the clients and the schedule of faults. It is only data.

use std::fmt;

/// Everything that happens to one cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scenario {
    pub setting: Setting,
    pub rounds: Vec<Round>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Setting {
    pub members: usize,
    pub distance: Distance,
    /// How many of a thousand peer packets are dropped.
    pub loss_per_mille: u32,
    pub memory_mib: Option<u32>,
    pub security: Security,
    /// Whether each member has a small volume in memory, instead of a directory on the disk.
    pub has_volumes: bool,
    /// Whether the load balancer checks `/readyz`, and not only the port.
    pub checks_readiness: bool,
}

/// How far the members are from each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Distance {
    Loopback,
    Zones,
    Regions,
}

impl Distance {
    pub const fn one_way_ms(self) -> u32 {
        match self {
            Self::Loopback => 0,
            Self::Zones => 1,
            Self::Regions => 30,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Security {
    Anonymous,
    Password,
    /// Mutual TLS for clients and peers.
    Tls,
}

/// One outage. It starts on a healthy cluster with new clients, so that it does not depend on the
/// members to which an earlier outage has moved them. The outage is over after the last step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Round {
    /// The member that is made the leader first. Without it, the last election decides.
    pub leader: Option<usize>,
    /// The member that the outage is about.
    pub victim: Role,
    pub load: Load,
    pub steps: Vec<Step>,
}

/// A member, counted from the one that leads when the round starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Role(pub usize);

impl Role {
    pub const LEADER: Self = Self(0);
    pub const FOLLOWER: Self = Self(1);
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Load {
    /// One Go client with all endpoints sends 400 requests per second, and has watches and leases.
    Steady {
        has_pings: bool,
    },
    Clients(Vec<Client>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Wait {
        ms: u64,
    },
    /// Counts the roles from the present leader.
    FindLeader,
    /// Tells the clients that a fault starts.
    Fault,
    /// Drops peer packets until [`Step::Reconnect`].
    Cut(Cut),
    /// Limits the peer traffic of a member until [`Step::Reconnect`].
    Throttle {
        member: Role,
        mbit_per_s: u32,
    },
    Reconnect,
    /// Resets the open peer connections of a member. New connections work.
    ResetConnections(Role),
    /// Drops the packets of a member's open peer connections. New connections work.
    SilenceConnections(Role),
    SilenceDns,
    /// Drops the packets of the clients with [`Activity::Vanishing`], for good.
    Vanish,
    Stop(Role),
    Kill(Role),
    Start(Role),
    AwaitHealth(Role),
    Freeze(Role),
    Thaw(Role),
    StallDisk(Role),
    ResumeDisk(Role),
    FillVolume(Role),
    /// Frees the space, and starts the member if the full volume has made it exit.
    FreeVolume(Role),
    MoveLeader(Role),
    Remove {
        member: Role,
        through: Role,
    },
    /// Adds an empty member in the place of a removed one.
    Add {
        member: Role,
        through: Role,
    },
    Compact,
    /// Starts to write this many values of 100 kB.
    Import {
        values: u32,
    },
    AwaitImport,
}

/// The peer packets that are dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut {
    Member(Role),
    From(Role),
    To(Role),
    Between(Role, Role),
    All,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Client {
    pub activity: Activity,
    pub library: Library,
    pub route: Route,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Library {
    Go,
    Grpcio,
    Gateway,
}

/// How a client reaches the members. `routes` starts the programs in between.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Route {
    Member(Role),
    AllMembers,
    /// HAProxy in TCP mode, in front of all members.
    Balancer,
    /// `etcd grpc-proxy`, in front of one member.
    Proxy(Role),
    /// A proxy that passes on each HTTP/2 stream. It uses the other members while this one is down.
    Http2(Program, Role),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Program {
    Haproxy,
    Nginx,
}

impl Route {
    /// Returns how many copies of a client there are. If chance would choose a client's member,
    /// one copy starts on each member.
    const fn copies(self, members: usize) -> usize {
        match self {
            Self::Member(_) | Self::Proxy(_) | Self::Http2(..) => 1,
            Self::AllMembers | Self::Balancer => members,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Activity {
    Watch {
        is_busy: bool,
        requires_leader: bool,
    },
    /// Watches an import, and reads it again with a watch that starts in the past.
    Replay,
    /// Renews after a third of the TTL, or after two thirds if it is slow.
    Lease {
        ttl_s: u32,
        is_slow: bool,
    },
    HoldLock {
        ttl_s: u32,
    },
    AwaitLock,
    /// Sends puts and linearizable reads at a fixed rate.
    Requests {
        timeout_s: u32,
    },
    /// Repeats a put after a timeout, and then writes a newer value.
    Retries,
    /// Writes, reads and watches values of 300 kB, and renews a lease on the same connection.
    LargeValues,
    /// Many clients have one quiet watch each.
    Fleet,
    /// Many clients watch the imports, until [`Step::Vanish`]. Their losses are not counted.
    Vanishing,
    Nothing,
}

/// A member with 256 MiB has to borrow memory for this many connections.
const FLEET_CLIENTS: usize = 900;
const VANISHING_CLIENTS: usize = 300;
/// The address of the clients that vanish.
pub const VANISHING_HOST: &str = "127.0.0.3";

/// The time between the requests of a client that sends any.
pub const REQUEST_INTERVAL_MS: u64 = 500;
/// A client with [`Activity::LargeValues`] sends this many requests at once, at this interval.
pub const LARGE_SENDERS: usize = 6;
pub const LARGE_INTERVAL_MS: u64 = 1500;
/// How long a client with [`Activity::Retries`] waits for a put.
pub const RETRY_TIMEOUT_MS: u64 = 1000;

impl Client {
    /// Returns whether it keeps making calls that need a quorum or a leader.
    pub fn needs_quorum(self) -> bool {
        match self.activity {
            Activity::Watch {
                requires_leader, ..
            } => requires_leader,
            Activity::Replay | Activity::Fleet | Activity::Vanishing | Activity::Nothing => false,
            // The Go client's session renews the lease of a waiter.
            Activity::AwaitLock => self.library == Library::Go,
            Activity::Lease { .. } | Activity::HoldLock { .. } => true,
            Activity::Requests { .. } | Activity::Retries | Activity::LargeValues => true,
        }
    }

    /// Returns how many instances of it run. Their figures are added.
    pub const fn copies(self, members: usize) -> usize {
        match self.activity {
            Activity::Fleet => FLEET_CLIENTS,
            Activity::Vanishing => VANISHING_CLIENTS,
            _ => self.route.copies(members),
        }
    }

    /// Returns how many connections its copies have. Only the Go client connects to every endpoint.
    pub const fn connections(self, members: usize) -> usize {
        match (self.library, self.route) {
            (Library::Go, Route::AllMembers) => members * self.copies(members),
            _ => self.copies(members),
        }
    }

    /// Returns whether this client works on a healthy etcd.
    pub fn is_possible(self, security: Security) -> bool {
        let renews = matches!(
            self.activity,
            Activity::Lease { .. } | Activity::HoldLock { .. }
        );
        // grpc-proxy has no JSON gateway, and it renews leases without the client's token.
        let defeats_proxy =
            self.library == Library::Gateway || renews && security == Security::Password;
        !(matches!(self.route, Route::Proxy(_)) && defeats_proxy)
    }
}

impl Round {
    /// Returns the clients that are compared one by one.
    pub fn clients(&self) -> &[Client] {
        match &self.load {
            Load::Steady { .. } => &[],
            Load::Clients(clients) => clients,
        }
    }

    /// Returns for how long links are cut or slow.
    pub fn network_fault_ms(&self) -> u64 {
        let mut is_faulty = false;
        let mut total = 0;
        for step in &self.steps {
            match step {
                Step::Cut(_) | Step::Throttle { .. } => is_faulty = true,
                Step::Reconnect => is_faulty = false,
                Step::Wait { ms } if is_faulty => total += ms,
                _ => {}
            }
        }
        total
    }

    pub fn faults(&self) -> usize {
        let faults = self.steps.iter().filter(|step| **step == Step::Fault);
        faults.count()
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "  {}", self.setting)?;
        for (number, round) in (1..).zip(&self.rounds) {
            let steps = round.steps.iter().filter(|step| **step != Step::Fault);
            let steps = Vec::from_iter(steps.map(Step::to_string));
            let leader = round.leader.map(|slot| format!(", led by m{slot}"));
            let leader = leader.unwrap_or_default();
            write!(f, "\n  round {number}{leader}: {}", steps.join("; "))?;
        }
        Ok(())
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let distance = match self.distance {
            Distance::Loopback => "on loopback",
            Distance::Zones => "in zones",
            Distance::Regions => "in regions",
        };
        let security = match self.security {
            Security::Anonymous => "anonymous clients",
            Security::Password => "passwords",
            Security::Tls => "mutual TLS",
        };
        let check = match self.checks_readiness {
            true => "/readyz",
            false => "the port",
        };
        let loss = f64::from(self.loss_per_mille) / 10.0;

        write!(f, "{} members {distance}, {loss}% loss, ", self.members)?;
        if let Some(mib) = self.memory_mib {
            write!(f, "{mib} MiB, ")?;
        }
        write!(f, "{security}, the balancer checks {check}")
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self.0 {
            0 => write!(f, "the leader"),
            number => write!(f, "follower {number}"),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match *self {
            Self::Wait { ms } => write!(f, "wait {} s", ms as f64 / 1000.0),
            Self::FindLeader => write!(f, "find the leader"),
            Self::Fault => write!(f, "start a fault"),
            Self::Cut(Cut::Member(member)) => write!(f, "cut off {member}"),
            Self::Cut(Cut::From(member)) => write!(f, "drop the packets from {member}"),
            Self::Cut(Cut::To(member)) => write!(f, "drop the packets to {member}"),
            Self::Cut(Cut::Between(one, other)) => write!(f, "separate {one} from {other}"),
            Self::Cut(Cut::All) => write!(f, "cut off all members"),
            Self::Throttle { member, mbit_per_s } => {
                write!(f, "limit {member} to {mbit_per_s} Mbit/s")
            }
            Self::Reconnect => write!(f, "restore the network"),
            Self::ResetConnections(member) => write!(f, "reset the connections of {member}"),
            Self::SilenceConnections(member) => write!(f, "silence the connections of {member}"),
            Self::SilenceDns => write!(f, "silence DNS"),
            Self::Vanish => write!(f, "let a host of clients vanish"),
            Self::Stop(member) => write!(f, "stop {member}"),
            Self::Kill(member) => write!(f, "kill {member}"),
            Self::Start(member) => write!(f, "start {member}"),
            Self::AwaitHealth(member) => write!(f, "wait until {member} is healthy"),
            Self::Freeze(member) => write!(f, "freeze {member}"),
            Self::Thaw(member) => write!(f, "thaw {member}"),
            Self::StallDisk(member) => write!(f, "stall the disk of {member}"),
            Self::ResumeDisk(member) => write!(f, "resume the disk of {member}"),
            Self::FillVolume(member) => write!(f, "fill the volume of {member}"),
            Self::FreeVolume(member) => write!(f, "free the volume of {member}"),
            Self::MoveLeader(member) => write!(f, "let {member} lead"),
            Self::Remove { member, .. } => write!(f, "remove {member}"),
            Self::Add { member, .. } => write!(f, "add {member}"),
            Self::Compact => write!(f, "compact"),
            Self::Import { values } => write!(f, "import {} MB", f64::from(values) / 10.0),
            Self::AwaitImport => write!(f, "wait for the import"),
        }
    }
}

impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let library = match self.library {
            Library::Go => "Go",
            Library::Grpcio => "grpcio",
            Library::Gateway => "JSON",
        };

        write!(f, "{} ({library}, ", self.activity)?;
        match self.route {
            Route::Member(member) => write!(f, "on {member})"),
            Route::AllMembers => write!(f, "all endpoints)"),
            Route::Balancer => write!(f, "load balancer)"),
            Route::Proxy(member) => write!(f, "grpc-proxy on {member})"),
            Route::Http2(Program::Haproxy, member) => write!(f, "HAProxy on {member})"),
            Route::Http2(Program::Nginx, member) => write!(f, "nginx on {member})"),
        }
    }
}

impl fmt::Display for Activity {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match *self {
            Self::Watch {
                is_busy,
                requires_leader,
            } => {
                write!(f, "{} watch", if is_busy { "busy" } else { "quiet" })?;
                match requires_leader {
                    true => write!(f, " that requires a leader"),
                    false => Ok(()),
                }
            }
            Self::Replay => write!(f, "watch from the past"),
            Self::Lease { ttl_s, is_slow } => {
                let pace = if is_slow { "slow" } else { "fast" };
                write!(f, "lease of {ttl_s} s with {pace} renewals")
            }
            Self::HoldLock { ttl_s } => write!(f, "lock holder with a lease of {ttl_s} s"),
            Self::AwaitLock => write!(f, "lock waiter"),
            Self::Requests { timeout_s } => write!(f, "requests with a timeout of {timeout_s} s"),
            Self::Retries => write!(f, "retried puts"),
            Self::LargeValues => write!(f, "large values"),
            Self::Fleet => write!(f, "fleet of {FLEET_CLIENTS} quiet watchers"),
            Self::Vanishing => write!(f, "{VANISHING_CLIENTS} watchers that vanish"),
            Self::Nothing => write!(f, "idle client"),
        }
    }
}
