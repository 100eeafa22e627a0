//! The parameters that a seed selects before a full-node run.

use super::Summary;
use crate::mixture::{Kind, Mixture, Size, kinds, one_of, some};
use crate::seed::{Edition, Seed};
use crate::trace::Trace;
use crate::violation::Violation;
use quorate_base::env::sim::Tape;
use std::fmt;

/// The parameters that one seed selects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// The seed.
    pub seed: u64,
    /// The workloads that the seed can have.
    pub edition: Edition,
    /// The initial number of voters.
    pub voters: u64,
    /// Length of the fault phase, in hundredths of a second.
    pub ticks: u64,
    /// The longest pause between two faults of one machine, ms.
    pub calm_ms: u64,
    /// The relative weight of process kills when a machine fault is chosen.
    pub kills: u64,
    /// The weight of graceful process stops.
    pub restarts: u64,
    /// The weight of power losses.
    pub power: u64,
    /// The weight of power losses between two disk operations.
    pub stops: u64,
    /// The weight of temporary process suspensions.
    pub suspensions: u64,
    /// The weight of failed disk operations.
    pub disk_errors: u64,
    /// The weight of temporarily full disks.
    pub full_disks: u64,
    /// The weight of periods in which syncs take up to seconds.
    pub stalls: u64,
    /// The weight of file damage, which affects only one machine.
    pub damage: u64,
    /// The weight of data loss on one machine: a wiped disk, an old disk image or a lost vote.
    pub data_loss: u64,
    /// The weight of wall-clock jumps.
    pub clocks: u64,
    /// The longest pause between two changes to the network partitions, in ms; 0 for none.
    pub cuts_ms: u64,
    /// The longest pause between two series of connection resets, in ms; 0 for none.
    pub flaps_ms: u64,
    /// The longest pause before single connections are delayed, in ms; 0 for never.
    pub holds_ms: u64,
    /// Whether the healed cluster is tested with a broken link and a killed leader.
    pub has_drill: bool,
    /// The longest pause between two steps of a membership change, in ms; 0 for no changes.
    pub changes_ms: u64,
    /// Whether the administrator also sends etcd's plain membership calls.
    pub has_plain_calls: bool,
    /// Whether a member is removed from the healed cluster, usually through itself.
    pub has_removal_drill: bool,
    /// The longest pause between two transfers of leadership, ms; 0 for none.
    pub transfers_ms: u64,
    /// The chance, per thousand, of a compaction each time the checker has copied new revisions.
    pub compactions: u64,
    /// The longest pause between two power losses of all machines, ms; 0 for none.
    pub blackouts_ms: u64,
    /// Whether recovery is tested on the disk states that a crash at consecutive syncs could leave.
    pub crash_states: bool,
    /// Whether disks fail, or lose power, during rare file operations.
    pub traps: bool,
    /// Whether reads fail just after a file of the WAL is opened. This replaces the other traps.
    pub traps_log_reads: bool,
    /// Whether one process after another is starved of CPU.
    pub starvation: bool,
    /// Whether clients ask the leader which members can stop without breaking the quorum.
    pub stop_questions: bool,
    /// The number of watch clients.
    pub watchers: u64,
    /// The number of clients that hold leases.
    pub holders: u64,
    /// Whether auth is enabled, and permissions are granted and revoked.
    pub has_auth: bool,
    /// Whether two tenants use keyspaces. They need auth.
    pub has_keyspaces: bool,
    /// Whether keyspaces move between two clusters. Their tenants replace all other clients.
    pub has_moves: bool,
    /// Whether the members back up to a bucket, which a standby follows.
    pub has_backup: bool,
    /// The number of bucket calls per thousand that fail.
    pub bucket_failures: u64,
    /// The longest time for which the bucket stays up or down, in ms; 0 if it is never down.
    pub bucket_outages_ms: u64,
    /// Whether the healed cluster is shut down, to check the last upload. It needs backup.
    pub has_shutdown_drill: bool,
    /// Whether a majority's clocks run ahead after healing, and are corrected. It needs backup.
    pub has_clock_drill: bool,
    /// Whether a fault is held in place in the healed cluster, whose majority must keep serving.
    pub has_availability_drill: bool,
    /// Whether a quiet watcher, a slow renewer or a client that gave up meets a partition.
    pub has_quiet_drill: bool,
    /// Whether clients give up some of their requests early.
    pub has_impatient_clients: bool,
    /// Whether a proxy acknowledges all packets, so that no socket times out.
    pub has_proxies: bool,
    /// Whether clients write under the `NOSPACE` alarm in the healed cluster.
    pub has_space_drill: bool,
    /// Whether every voter is damaged at the end of the run.
    pub has_rot_drill: bool,
    /// The number of voters that are replaced between that drill's writes.
    pub rot_replacements: u64,
    /// Whether one voter of the healed cluster returns to an old image of its disk.
    pub has_image_drill: bool,
    /// Whether a quorum returns to old images, after all other checks.
    pub has_history_drill: bool,
    /// Whether a running voter loses a sealed segment at the end of the run.
    pub has_segment_drill: bool,
    /// Whether a mover stops for good in the healed clusters. It needs moves.
    pub has_abandon_drill: bool,
    /// Whether the cluster takes over from a second one in a live switch.
    pub has_switch: bool,
    /// The number of calls to that cluster, per thousand, that are delayed by up to seconds.
    pub late_calls: u64,
    /// Whether peer URLs have host names, and DNS can fail.
    pub has_dns: bool,
    /// Whether the old binary of an upgrade is version 0.2.0 instead of 0.1.0.
    pub upgrades_from_0_2: bool,
    /// Whether machines run the current binary. Otherwise all stay at the first feature level.
    pub has_levels: bool,
    /// The longest pause between two upgrades or rollbacks, in ms; 0 for none.
    pub upgrades_ms: u64,
    /// The members' `--rollback-window`, in ms.
    pub rollback_window_ms: u64,
    /// Whether the operator manages the cluster. The next six fields apply only if it does.
    pub operator: bool,
    /// The rate, per thousand, at which the operator's effects fail or lose their response.
    pub operator_faults: u64,
    /// The minimum rate, per thousand, of the operator's changes and responses that are lost.
    pub lost_changes: u64,
    /// The number of reconcile passes per thousand that read stale objects.
    pub stale_reads: u64,
    /// The longest pause before the user removes a label or deletes a pod, in ms; 0 for never.
    pub meddling_ms: u64,
    /// Whether the user keeps scaling down by one member, and up again.
    pub shrinks: bool,
    /// Whether all members but one are destroyed, and the quorum is recovered.
    pub disaster: bool,
    /// The maximum one-way network latency, in microseconds.
    pub latency_us: u64,
    /// The mean duration of a sync, in microseconds.
    pub sync_us: u64,
    /// How many clients there are.
    pub clients: u64,
    /// The number of distinct keys that clients use.
    pub keys: u64,
    /// The longest pause between two requests of one client, in ms.
    pub pause_ms: u64,
    /// The number of padding bytes that are added to each written value.
    pub value_bytes: u64,
    /// The number of applied entries that the log keeps for lagging followers.
    pub kept_entries: u64,
    /// The capacity of every disk in MiB, which also determines the sizes of its files.
    pub disk_mib: u64,
}

const KINDS: &[Kind<Options>] = kinds! {
    "disaster": disaster = false;
    "shrinks": shrinks = false;
    "meddling": meddling_ms = 0;
    "stale-reads": stale_reads = 0;
    "lost-changes": lost_changes = 0;
    "operator-faults": operator_faults = 0;
    "operator": operator = false;
    "availability-drill": has_availability_drill = false;
    "quiet-drill": has_quiet_drill = false;
    "impatient-clients": has_impatient_clients = false;
    "proxies": has_proxies = false;
    "abandon-drill": has_abandon_drill = false;
    "segment-drill": has_segment_drill = false;
    "history-drill": has_history_drill = false;
    "image-drill": has_image_drill = false;
    "rot-replacements": rot_replacements = 0;
    "rot-drill": has_rot_drill = false;
    "space-drill": has_space_drill = false;
    "dns": has_dns = false;
    "clock-drill": has_clock_drill = false;
    "shutdown-drill": has_shutdown_drill = false;
    "removal-drill": has_removal_drill = false;
    "plain-calls": has_plain_calls = false;
    "drill": has_drill = false;
    "flaps": flaps_ms = 0;
    "holds": holds_ms = 0;
    "upgrades": upgrades_ms = 0;
    "bucket-outages": bucket_outages_ms = 0;
    "bucket-failures": bucket_failures = 0;
    "backup": has_backup = false;
    "late-calls": late_calls = 0;
    "switch": has_switch = false;
    "moves": has_moves = false;
    "keyspaces": has_keyspaces = false;
    "auth": has_auth = false;
    "crash-states": crash_states = false;
    "stop-questions": stop_questions = false;
    "watchers": watchers = 0;
    "leases": holders = 0;
    "log-reads": traps_log_reads = false;
    "traps": traps = false;
    "starvation": starvation = false;
    "data-loss": data_loss = 0;
    "damage": damage = 0;
    "blackouts": blackouts_ms = 0;
    "stalls": stalls = 0;
    "restarts": restarts = 0;
    "disk-errors": disk_errors = 0;
    "full-disks": full_disks = 0;
    "clocks": clocks = 0;
    "changes": changes_ms = 0;
    "transfers": transfers_ms = 0;
    "compactions": compactions = 0;
    "stops": stops = 0;
    "power": power = 0;
    "kills": kills = 0;
    "suspensions": suspensions = 0;
    "cuts": cuts_ms = 0;
    "large-values": value_bytes = 0;
    "snapshots": kept_entries = 5000;
    "slow-disks": sync_us = 0;
};

/// Only seeds that are multiples of this simulate the operator, because those runs are slowest.
const OPERATOR_EVERY: u64 = 25;
/// A seed with this remainder is a short run that damages every voter. Such a seed has neither the
/// operator nor moves, and one in four has no feature levels.
const REPAIR_EVERY: u64 = 50;
const REPAIR_REMAINDER: u64 = 6;
/// A seed with this remainder is a live switch. It has neither the operator, moves nor a repair
/// run.
const SWITCH_EVERY: u64 = 20;
const SWITCH_REMAINDER: u64 = 9;
/// Some remainders of this number combine faults that rarely coincide otherwise. It shares no
/// factor with the other periods, so those seeds still have every workload.
const COINCIDENCE_EVERY: u64 = 21;

/// Returns one of `values` with probability `exists` / 1,000, and otherwise 0.
fn maybe(tape: &mut Tape, exists: u64, values: &[u64]) -> u64 {
    one_of(tape, values) * u64::from(tape.chance(exists))
}

impl Options {
    /// Chooses the operator's options. It needs more time and fewer faults to make progress.
    fn draw_operator(&mut self, tape: &mut Tape) {
        self.ticks *= 2;
        self.calm_ms *= 4;
        self.pause_ms *= 2;
        self.operator_faults = some(tape, 700, 400);
        self.stale_reads = some(tape, 300, 300);
        self.meddling_ms = maybe(tape, 400, &[10_000, 30_000]);
        self.changes_ms = maybe(tape, 700, &[500, 3000]);
        self.disaster = self.voters >= 3 && tape.chance(250);
        if self.edition >= Edition::RARE_PATHS {
            self.lost_changes = maybe(tape, 700, &[200, 300]);
            self.stale_reads = self.stale_reads.max(maybe(tape, 250, &[400]));
            self.disaster |= self.voters >= 3 && tape.chance(200);
            self.shrinks = self.voters >= 2 && !self.disaster && tape.chance(500);
            if self.shrinks {
                self.lost_changes = 300;
            }
        }
    }

    /// Draws the options that depend on the basic ones.
    fn draw_rest(&mut self, tape: &mut Tape) {
        if self.operator {
            self.draw_operator(tape);
        }
        if self.disaster || self.shrinks {
            self.changes_ms = 0;
            self.damage = 0;
            self.data_loss = 0;
        }
        self.draw_additions(tape);
    }

    /// Chooses the options of newer features. It runs last, so that recorded seeds keep theirs.
    fn draw_additions(&mut self, tape: &mut Tape) {
        self.traps = tape.chance(120) && !self.disaster;
        self.starvation = tape.chance(100);
        self.stop_questions = tape.chance(30);
        if self.edition >= Edition::WATCHES {
            self.watchers = maybe(tape, 700, &[1, 3]);
            self.holders = maybe(tape, 600, &[1, 4]);
            // Recorded seeds depend on the number of draws.
            tape.chance(500);
        }
        if self.has_levels && !self.operator {
            self.upgrades_ms = maybe(tape, 300, &[1000, 4000]);
            self.rollback_window_ms = one_of(tape, &[0, 2000, 10_000]);
        }
        self.has_auth = self.edition >= Edition::AUTH && !self.operator && tape.chance(700);
        self.has_backup = self.edition >= Edition::BACKUP && self.has_levels && !self.operator;
        if self.has_backup {
            self.bucket_failures = some(tape, 600, 300);
            self.bucket_outages_ms = maybe(tape, 500, &[3000, 15_000]);
        }
        if self.edition >= Edition::FAILOVER {
            self.flaps_ms = maybe(tape, 500, &[1000, 5000]);
            self.has_drill = !self.operator && tape.chance(500);
        }
        self.has_keyspaces = self.edition >= Edition::KEYSPACES && self.has_auth && self.has_levels;
        self.has_moves = self.edition >= Edition::MOVES && self.seed % 16 == 3 && !self.operator;
        if self.has_moves {
            self.operator_faults = some(tape, 700, 400);
            self.upgrades_ms = 0;
            self.rollback_window_ms = 0;
            self.crash_states = false;
        }
        if self.edition >= Edition::PLAIN_CALLS && !self.operator {
            self.has_plain_calls = self.changes_ms + self.data_loss > 0 && tape.chance(700);
            self.has_removal_drill = !self.has_moves && self.voters > 1 && tape.chance(300);
            let checks_archive = self.has_backup && !self.has_moves;
            self.has_shutdown_drill = checks_archive && tape.chance(250);
            self.has_clock_drill = checks_archive && self.has_true_times() && tape.chance(500);
        }
        if self.edition >= Edition::AVAILABILITY && !self.operator {
            self.has_availability_drill = !self.has_moves && self.voters >= 3 && tape.chance(600);
            self.has_dns = tape.chance(500);
            self.upgrades_from_0_2 = tape.chance(500);
        }
        if self.edition >= Edition::NO_SPACE && !self.operator {
            self.has_space_drill = !self.has_moves && tape.chance(300);
        }
        if self.edition >= Edition::ROT && !self.operator {
            self.has_rot_drill = !self.has_moves && self.voters >= 3 && tape.chance(500);
        }
        if self.edition >= Edition::RARE_PATHS {
            self.draw_rare_paths(tape);
        }
        if self.edition >= Edition::REPAIR_RUNS && self.seed % REPAIR_EVERY == REPAIR_REMAINDER {
            self.draw_repair_run(tape);
        }
        if self.edition >= Edition::SWITCH && self.seed % SWITCH_EVERY == SWITCH_REMAINDER {
            self.draw_switch_run(tape);
        }
        if self.edition >= Edition::QUIET_CLIENTS {
            self.has_impatient_clients = tape.chance(400);
            self.has_quiet_drill = self.has_availability_drill && tape.chance(600);
            // An older version relies on the timeouts of its sockets.
            self.has_proxies = self.has_levels && self.upgrades_ms == 0 && tape.chance(300);
        }
        if self.edition >= Edition::OLD_IMAGES {
            self.draw_old_images(tape);
        }
    }

    /// Chooses the drills that need three voters with the current binary, and one cluster.
    fn draw_old_images(&mut self, tape: &mut Tape) {
        let is_alone = !self.operator && !self.has_moves && !self.has_switch;
        if !is_alone || !self.has_levels || self.voters < 3 {
            return;
        }

        if self.has_rot_drill {
            self.rot_replacements = tape.below(4);
        } else {
            self.has_image_drill = tape.chance(700);
        }
        self.has_history_drill = tape.chance(300);
    }

    /// Chooses the options without which the release list would reach some marks too rarely.
    fn draw_rare_paths(&mut self, tape: &mut Tape) {
        self.holds_ms = maybe(tape, 250, &[1000, 5000]);
        if self.has_moves {
            self.has_abandon_drill = tape.chance(400);
            self.compactions = self.compactions.max(maybe(tape, 400, &[1000]));
        } else if !self.operator {
            self.has_segment_drill = !self.has_rot_drill && self.voters >= 3 && tape.chance(200);
            self.combine_faults();
        }
    }

    /// Gives a few seeds a combination of faults, with rates at which they coincide.
    fn combine_faults(&mut self) {
        match self.seed % COINCIDENCE_EVERY {
            // A wiped disk or an old copy needs peers that all know the member.
            1 | 2 => {
                self.data_loss = 60;
                self.damage = 0;
                self.changes_ms = 0;
            }
            // Few kinds of damage hit the end of a log.
            3 => {
                self.damage = 200;
                self.calm_ms = 3000;
            }
            // A full disk ends the hold on segments that the archive lacks.
            4 if self.has_backup => {
                self.full_disks = 30;
                self.bucket_outages_ms = 15_000;
                self.compactions = 1000;
                self.calm_ms = 8000;
                self.value_bytes = 5000;
            }
            // A leader reads its log only for a follower that is far behind.
            5 => {
                self.traps_log_reads = true;
                self.cuts_ms = 5000;
                self.kept_entries = 5000;
                self.value_bytes = 5000;
                self.pause_ms = self.pause_ms.min(500);
            }
            _ => return,
        }
        self.voters = self.voters.max(3);
    }

    /// Drops what a switch rejects, and leaves enough calm for an attempt, which needs every
    /// member.
    fn draw_switch_run(&mut self, tape: &mut Tape) {
        self.drop_drills_and_damage();
        self.has_switch = true;
        self.late_calls = some(tape, 600, 50);
        self.has_backup = false;
        self.bucket_failures = 0;
        self.bucket_outages_ms = 0;
        self.has_keyspaces = false;
        self.upgrades_ms = 0;
        self.stop_questions = false;
        self.ticks = 4000;
        self.calm_ms *= 3;
        self.latency_us = self.latency_us.min(2000);
        self.sync_us = self.sync_us.min(10_000);
        self.value_bytes = self.value_bytes.min(900);
    }

    /// Shortens the phase of faults, and keeps only the drill that damages every voter.
    fn draw_repair_run(&mut self, tape: &mut Tape) {
        self.voters = self.voters.max(3);
        self.ticks = tape.between(20, 300);
        // The drill needs three voters whose copies are all intact.
        self.drop_drills_and_damage();
        self.has_rot_drill = true;
    }

    fn drop_drills_and_damage(&mut self) {
        self.has_rot_drill = false;
        self.has_segment_drill = false;
        self.has_drill = false;
        self.has_availability_drill = false;
        self.has_removal_drill = false;
        self.has_shutdown_drill = false;
        self.has_clock_drill = false;
        self.has_space_drill = false;
        self.crash_states = false;
        self.changes_ms = 0;
        self.has_plain_calls = false;
        self.damage = 0;
        self.data_loss = 0;
        self.disk_errors = 0;
        self.traps = false;
        self.traps_log_reads = false;
    }
}

impl Options {
    /// Returns whether the run has no lasting clock errors, so that timestamps must be accurate.
    pub const fn has_true_times(&self) -> bool {
        self.clocks == 0 || self.seed % 4 < 2
    }
}

impl Mixture for Options {
    type Summary = Summary;
    const FLAG: &'static str = " --nodes";
    const UNOPTIMIZED_SEEDS_MAX: u32 = 100;
    const SEEDS_FILE: &'static str = "seeds/nodes.txt";
    const FAILED_ONCE: &'static str = include_str!("../../seeds/nodes.txt");

    fn of(seed: Seed) -> Self {
        let edition = seed.edition;
        let seed = seed.number;
        let tape = &mut Tape::new(seed);
        let mut options = Self {
            seed,
            edition,
            voters: one_of(tape, &[1, 2, 3, 3, 3, 3, 3, 5]),
            ticks: 3000,
            calm_ms: one_of(tape, &[3000, 8000, 20_000]),
            kills: some(tape, 500, 10),
            restarts: some(tape, 300, 10),
            power: some(tape, 500, 10),
            stops: some(tape, 500, 10),
            suspensions: some(tape, 400, 10),
            disk_errors: some(tape, 300, 10),
            full_disks: some(tape, 200, 10),
            stalls: some(tape, 200, 10),
            damage: some(tape, 300, 60),
            data_loss: some(tape, 150, 30),
            clocks: some(tape, 300, 10),
            cuts_ms: maybe(tape, 600, &[1000, 5000, 15_000]),
            changes_ms: maybe(tape, 300, &[500, 3000]),
            transfers_ms: maybe(tape, 300, &[1000, 5000]),
            compactions: some(tape, 600, 500),
            blackouts_ms: maybe(tape, 150, &[30_000]),
            crash_states: tape.chance(10),
            operator: seed.is_multiple_of(OPERATOR_EVERY),
            has_levels: edition >= Edition::LEVELS && seed % 8 != 6,
            latency_us: one_of(tape, &[200, 2000, 20_000]),
            sync_us: one_of(tape, &[0, 1000, 10_000, 50_000]),
            clients: tape.between(2, 5),
            keys: one_of(tape, &[1, 3, 10]),
            pause_ms: one_of(tape, &[100, 500, 500, 2000]),
            value_bytes: one_of(tape, &[0, 100, 1000, 5000]),
            kept_entries: one_of(tape, &[1, 1, 20, 5000]),
            disk_mib: one_of(tape, &[16, 16, 32]),
            ..Self::default()
        };
        options.draw_rest(tape);
        options
    }

    fn kinds() -> &'static [Kind<Self>] {
        KINDS
    }

    fn seed(&self) -> Seed {
        Seed {
            number: self.seed,
            edition: self.edition,
        }
    }

    fn size(&mut self) -> Size<'_> {
        Size {
            voters: &mut self.voters,
            ticks: &mut self.ticks,
        }
    }

    fn run(&self, trace: &mut Trace) -> Result<Summary, Violation> {
        super::run(self, trace)
    }
}

impl fmt::Display for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "seed {}: {} voters, {} ticks; {} clients, {} keys, a pause of {} ms at most; messages \
             up to {} us, syncs {} us, disks of {} MiB; with",
            self.seed(),
            self.voters,
            self.ticks,
            self.clients,
            self.keys,
            self.pause_ms,
            self.latency_us,
            self.sync_us,
            self.disk_mib,
        )?;
        self.write_kinds(f)
    }
}
