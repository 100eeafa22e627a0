//! `quorate bench`: measures whether a disk, a network or a cluster is fast enough for production.
//!
//! The thresholds are based on the default Raft timeouts and on the needs of Kubernetes clients.

use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use futures_util::future::try_join_all;
use quorate_api::client as api;
use quorate_api::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RangeRequest};
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout};

use crate::client::{Client, rpc};
use crate::failure::Failure;
use crate::options::{Common, Format, parse_duration};
use crate::output::Printer;

const MIB: usize = 1 << 20;
const FILE_BYTES: usize = 64 * MIB;
const SYNC_BYTES: usize = 4096;
const CLIENTS: usize = 64;
/// The most requests in one cluster measurement, so that the history grows by only a few megabytes.
const REQUESTS_MAX: usize = 32_000;
/// The file system magic numbers of tmpfs and ramfs on Linux.
const IN_MEMORY: [u64; 2] = [0x0102_1994, 0x8584_58f6];

/// Options of `bench`.
#[derive(Args, Debug)]
#[command(
    arg_required_else_help = true,
    after_help = "\
Examples:
  quorate bench disk /var/lib/quorate            before you create a cluster
  quorate bench network --listen 0.0.0.0:2380    on the first machine
  quorate bench network 10.0.0.1:2380            on the second machine
  quorate bench cluster                          against a running cluster

Each result is shown next to its threshold. The exit code is 1 if a result misses its threshold."
)]
pub struct BenchArgs {
    #[command(subcommand)]
    subject: Subject,
    /// Maximum duration of each measurement.
    #[arg(
        long,
        global = true,
        value_name = "TIME",
        default_value = "3s",
        value_parser = parse_duration
    )]
    duration: Duration,
}

#[derive(Debug, Subcommand)]
enum Subject {
    /// Measure sync latency and write throughput, using a temporary file of 64 MiB.
    Disk {
        /// A directory on the disk to measure.
        #[arg(value_name = "DIR")]
        directory: PathBuf,
    },
    /// Measure round-trip time and throughput between two machines.
    Network {
        /// The address to connect to or to listen on, as host:port.
        address: String,
        /// Listen for the other machine until you press Ctrl-C.
        #[arg(long)]
        listen: bool,
    },
    /// Measure put and get latency, using temporary keys under quorate-bench/.
    Cluster,
}

struct Figure {
    what: &'static str,
    value: f64,
    unit: &'static str,
    /// The threshold in `unit`: a maximum for a latency, and a minimum for a rate.
    bound: f64,
    /// The advice to print if the value misses the threshold.
    remedy: &'static str,
}

impl Figure {
    fn is_good(&self) -> bool {
        if self.unit == "ms" {
            self.value <= self.bound
        } else {
            self.value >= self.bound
        }
    }

    fn times(
        what: [&'static str; 2],
        mut times: Vec<Duration>,
        bound: f64,
        remedy: &'static str,
    ) -> [Self; 2] {
        times.sort();
        [(what[0], 50, bound / 2.0), (what[1], 99, bound)].map(|(what, share, bound)| {
            let value = times[(times.len() - 1) * share / 100].as_secs_f64() * 1000.0;
            Self {
                what,
                value,
                unit: "ms",
                bound,
                remedy,
            }
        })
    }

    fn throughput(what: &'static str, bytes: usize, began: Instant, remedy: &'static str) -> Self {
        let value = bytes as f64 / MIB as f64 / began.elapsed().as_secs_f64();
        Self {
            what,
            value,
            unit: "MiB/s",
            bound: 20.0,
            remedy,
        }
    }
}

pub async fn run(args: BenchArgs, common: &Common) -> Result<(), Failure> {
    let failed = |what: &dyn std::fmt::Display, why| Failure::refused(format!("{what}: {why}."));
    let figures = match &args.subject {
        Subject::Disk { directory } if !directory.is_dir() => {
            return Err(Failure::usage(format!(
                "{} is not a directory. Specify a directory on the disk to measure.",
                directory.display()
            )));
        }
        Subject::Disk { directory } => disk(directory, args.duration)
            .await
            .map_err(|why| failed(&directory.display(), why))?,
        Subject::Network {
            address,
            listen: true,
        } => return listen(address).await.map_err(|why| failed(address, why)),
        Subject::Network { address, .. } => {
            let limit = 2 * args.duration + common.client_timeout();
            let measured = timeout(limit, network(address, args.duration)).await;
            let remedy = "Run `quorate bench network --listen HOST:PORT` on that machine first";
            let measured = measured.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
            measured.map_err(|why| failed(address, why).and(remedy))?
        }
        Subject::Cluster => cluster(&Client::new(common)?, args.duration).await?,
    };
    let row = |figure: &Figure| {
        let unit = figure.unit;
        let bound = figure.bound;
        let measured = format!("{:.2} {unit}", figure.value);
        let needed = format!("{} {bound} {unit}", if unit == "ms" { "≤" } else { "≥" });
        let verdict = if figure.is_good() { "ok" } else { "TOO SLOW" };
        vec![figure.what.to_owned(), measured, needed, verdict.to_owned()]
    };
    let object = |figure: &Figure| {
        json!({
            "what": figure.what, "value": figure.value, "unit": figure.unit, "bound": figure.bound,
            "ok": figure.is_good(),
        })
    };
    let document = json!({"figures": Vec::from_iter(figures.iter().map(object))});
    let heading = ["WHAT", "MEASURED", "NEEDED", "VERDICT"];
    let rows = figures.iter().map(row).collect();
    Printer::new(common, Format::Table).records(&heading, rows, &document)?;
    match figures.iter().find(|figure| !figure.is_good()) {
        Some(figure) => Err(Failure::refused(format!(
            "too slow for production. {}",
            figure.remedy
        ))),
        None => Ok(()),
    }
}

/// Repeats `work` for `duration`, between 1 and `times_max` times, and returns each run's duration.
async fn timed<E>(
    duration: Duration,
    times_max: usize,
    mut work: impl AsyncFnMut(usize) -> Result<(), E>,
) -> Result<Vec<Duration>, E> {
    let end = Instant::now() + duration;
    let mut times = Vec::new();
    while times.is_empty() || Instant::now() < end && times.len() < times_max {
        let began = Instant::now();
        work(times.len()).await?;
        times.push(began.elapsed());
    }
    Ok(times)
}

async fn disk(directory: &Path, duration: Duration) -> io::Result<Vec<Figure>> {
    let file = tempfile::tempfile_in(directory)?;
    if IN_MEMORY.contains(&(rustix::fs::fstatfs(&file)?.f_type as u64)) {
        return Err(io::Error::other(
            "the file system is in memory and loses its data on power failure. Use a directory on \
             a disk",
        ));
    }
    // Use random data, because some disks do not physically write zeros.
    let block = Vec::from_iter((0..MIB / 16).flat_map(|_| uuid::Uuid::new_v4().into_bytes()));
    let remedy = "Every write waits for this disk. Use a dedicated SSD.";
    let began = Instant::now();
    for at in (0..FILE_BYTES).step_by(MIB) {
        file.write_all_at(&block, at as u64)?;
    }
    file.sync_all()?;
    let filling = Figure::throughput("write in bulk", FILE_BYTES, began, remedy);
    let sync = async |at: usize| {
        file.write_all_at(&block[..SYNC_BYTES], (at * SYNC_BYTES % FILE_BYTES) as u64)?;
        file.sync_data()
    };
    let times = timed(duration, usize::MAX, sync).await?;
    let syncs = Figure::times(["sync, median", "sync, p99"], times, 10.0, remedy);
    Ok(syncs.into_iter().chain([filling]).collect())
}

/// The first byte of a connection selects whether the listener echoes or discards the rest.
const ECHO: u8 = b'e';
const SINK: u8 = b's';

async fn listen(address: &str) -> io::Result<()> {
    let listener = TcpListener::bind(address).await?;
    eprintln!(
        "Listening on {} (press Ctrl-C to stop).",
        listener.local_addr()?
    );
    loop {
        let (mut stream, _) = listener.accept().await?;
        tokio::spawn(async move {
            stream.set_nodelay(true)?;
            let (mut from, mut to) = stream.split();
            match from.read_u8().await? {
                ECHO => tokio::io::copy(&mut from, &mut to).await.map(drop),
                _ => {
                    tokio::io::copy(&mut from, &mut tokio::io::sink()).await?;
                    to.write_u8(SINK).await
                }
            }
        });
    }
}

async fn network(address: &str, duration: Duration) -> io::Result<Vec<Figure>> {
    let connect = async |purpose| {
        let mut stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        stream.write_u8(purpose).await.map(|()| stream)
    };
    let mut stream = connect(ECHO).await?;
    let round_trip = async |at: usize| {
        stream.write_u64(at as u64).await?;
        match stream.read_u64().await? == at as u64 {
            true => Ok(()),
            false => Err(io::Error::other(
                "a different service is listening on that address",
            )),
        }
    };
    let times = timed(duration, 100_000, round_trip).await?;
    let remedy = "Every write waits for a round trip. Place the members closer together, or set \
        --heartbeat-interval to the p99 and --election-timeout to ten times that.";
    let names = ["round trip, median", "round trip, p99"];
    let trips = Figure::times(names, times, 50.0, remedy);
    let mut stream = connect(SINK).await?;
    let block = vec![SINK; MIB / 16];
    let began = Instant::now();
    let blocks = timed(duration, 1 << 14, async |_| stream.write_all(&block).await).await?;
    stream.shutdown().await?;
    stream.read_u8().await?;
    let remedy = "A new member would take a long time to catch up. Use a faster link.";
    let sending = Figure::throughput("send in bulk", blocks.len() * block.len(), began, remedy);
    Ok(trips.into_iter().chain([sending]).collect())
}

async fn cluster(client: &Client, duration: Duration) -> Result<Vec<Figure>, Failure> {
    let channel = client.connect("listing the members").await?;
    // The lease deletes the keys even if this process is killed.
    let ttl = 3 * duration.as_secs().cast_signed() + 60;
    let grant = rpc!(lease.lease_grant(LeaseGrantRequest { ttl, id: 0 }));
    let lease = client.write("granting a lease", grant).await?.id;
    let key = |of: usize| format!("quorate-bench/{lease:x}/{of}").into();
    let put = async |of| {
        let request = PutRequest {
            key: key(of),
            value: vec![b'x'; 256].into(),
            lease,
            ..PutRequest::default()
        };
        api::kv(channel.clone()).put(request).await.map(drop)
    };
    let get = async |_| {
        let request = RangeRequest {
            key: key(0),
            ..RangeRequest::default()
        };
        api::kv(channel.clone()).range(request).await.map(drop)
    };
    let measured = async {
        let alone = timed(duration, REQUESTS_MAX, async |_| put(0).await).await?;
        let reads = timed(duration, REQUESTS_MAX, get).await?;
        let put = &put;
        let began = Instant::now();
        let clients = (0..CLIENTS).map(|of| {
            timed(duration, REQUESTS_MAX / CLIENTS, async move |_| {
                put(of).await
            })
        });
        let together = try_join_all(clients).await?.concat();
        let rate = together.len() as f64 / began.elapsed().as_secs_f64();
        Ok((alone, reads, rate, together))
    };
    let measured: Result<_, tonic::Status> = measured.await;
    let revoke = rpc!(lease.lease_revoke(LeaseRevokeRequest { id: lease }));
    let revoked = client.write("revoking the lease", revoke).await;
    let (alone, reads, rate, together) =
        measured.map_err(|it| client.refusal("quorate-bench/", &it))?;
    revoked?;
    let remedy = "Run `quorate bench disk` and `quorate bench network` to find the cause.";
    let times = [
        (["put, median", "put, p99"], alone, 50.0),
        (["get, median", "get, p99"], reads, 50.0),
        (["put by 64, median", "put by 64, p99"], together, 200.0),
    ];
    let times = times.map(|(names, times, bound)| Figure::times(names, times, bound, remedy));
    let rate = Figure {
        what: "put by 64, rate",
        value: rate,
        unit: "a second",
        bound: 1000.0,
        remedy,
    };
    Ok(times.into_iter().flatten().chain([rate]).collect())
}
