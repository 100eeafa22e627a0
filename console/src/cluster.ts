// The cluster as one member sees it: its name, its members, and its health in one sentence.

import { call } from "./api";
import { type Int, count, counted, int } from "./format";

export interface Member {
  id: string;
  name: string;
  role: string;
  leader: boolean;

  client_urls: string[];
  peer_urls: string[];
  matched_index: number | null;
  last_contact_ms: number | null;
  connected: boolean | null;
}

/** The response of GET /status. */
export interface Status {
  name: string;
  version: string;
  phase: string;
  /** The serving state. If it is not "serving", `errors` gives the reason. */
  serving: string;
  role: string;
  cluster_id: string;
  member_id: string;
  incarnation: number;
  term: number;
  commit_index: number;
  applied_index: number;
  revision: number;
  compact_revision: number;
  keys: number;
  db_size_in_use_bytes: number;
  quota_bytes: number | null;
  disk_bytes: number;
  disk_free_bytes: number;
  errors: string[];
  certificate_warning?: string | null;
  members: Member[];
}

export interface Condition {
  type: string;
  status: string;
  reason: string;
  message: string;
}

/** The status of a KvCluster. */
export interface Operator {
  phase?: string;
  members?: { memberId?: string; lag?: number; state: string; ready: boolean }[];
  conditions?: Condition[];
}

export interface Cluster {
  status: Status;
  operator: Operator | null;
  /** The time since the operator last reported to this member. */
  operatorAgeMs: number;
}

export type Tone = "good" | "warn" | "bad";

export interface Health {
  tone: Tone;
  label: string;
  detail: string;
}

/** An operator reports at least once a minute. */
export const OPERATOR_STALE_MS = 150_000;
const CONTACT_MS_MAX = 2000;
const RESPONSE_MS_MAX = 5000;
const QUOTA_WARNING = 0.8;

/** Times out, so that a member that hangs is not shown as healthy. */
export async function loadCluster(signal: AbortSignal): Promise<Cluster> {
  const response = await call<{
    status: string;
    operator_status?: string;
    operator_status_age_ms?: Int;
  }>("inspect/overview", {}, AbortSignal.any([signal, AbortSignal.timeout(RESPONSE_MS_MAX)]));
  const status: Status = JSON.parse(response.status);
  status.members.sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
  return {
    status,
    operator: JSON.parse(response.operator_status ?? "null"),
    operatorAgeMs: int(response.operator_status_age_ms),
  };
}

/** A cluster stores no name, but the members of a KvCluster are called NAME-ORDINAL. */
export function clusterName({ name, members, cluster_id }: Status): string {
  const stemOf = (member: string) => member.match(/^(.+)-\d+$/)?.[1];
  const stem = stemOf(name);
  const isShared = members.every((it) => !it.name || stemOf(it.name) === stem);
  return stem && isShared ? stem : `Cluster ${cluster_id.slice(0, 8)}`;
}

export const memberName = (member: Member) => member.name || `${member.id} (not started)`;

/** The operator's view of a member, unless it is stale. */
const reportOn = ({ operator, operatorAgeMs }: Cluster, { id }: Member) =>
  operatorAgeMs < OPERATOR_STALE_MS
    ? operator?.members?.find((it) => it.memberId === id.padStart(16, "0"))
    : undefined;

/** A member that hangs stays connected. Only the leader and the operator notice its silence. */
export function isReachable(cluster: Cluster, member: Member): boolean {
  if (member.id === cluster.status.member_id) return true;
  if (!member.connected) return false;
  if (member.last_contact_ms !== null) return member.last_contact_ms <= CONTACT_MS_MAX;
  return !["Unreachable", "Dead"].includes(reportOn(cluster, member)?.state ?? "");
}

/** Only the leader knows the lag of other members. A follower uses the operator's last report. */
export function lagOf(cluster: Cluster, member: Member): string {
  const { status } = cluster;
  const index = member.id === status.member_id ? status.applied_index : member.matched_index;
  const reported = isReachable(cluster, member) ? reportOn(cluster, member)?.lag : undefined;
  const entries = index === null ? reported : status.commit_index - index;
  if (entries === undefined) return "unknown";
  return entries > 0 ? `${count(entries)} ${entries === 1 ? "entry" : "entries"}` : "none";
}

const ALARMS: Record<string, string> = {
  NOSPACE:
    "The NOSPACE alarm is raised, so puts are rejected. Delete keys, compact, and run “quorate alarm disarm”.",
  CORRUPT: "The CORRUPT alarm is raised. Run “quorate alarm list” to find the affected member.",
};

/** Turns one of a member's `errors` into a sentence. */
export function explained(error: string): string {
  const text = error.replace(/^(etcdserver|quorate): /, "").replace(/\.?$/, ".");
  return ALARMS[error.match(/ alarm:(\w+)$/)?.[1] ?? ""] ?? text[0].toUpperCase() + text.slice(1);
}

/** Reports the most serious problem. `error` is the failure of the latest request, if any. */
export function healthOf(cluster: Cluster, error?: Error): Health {
  const { status, operator, operatorAgeMs } = cluster;
  const health = (tone: Tone, label: string, detail: string) => ({ tone, label, detail });
  if (error) {
    const detail = `${status.name} did not report its status. The figures shown are out of date.`;
    return health("bad", "Unknown", detail);
  }
  if (status.phase !== "joined") {
    const detail = `${status.name} is not serving requests. Its phase is “${status.phase}”.`;
    return health("bad", "Not serving", detail);
  }
  const voters = status.members.filter((it) => it.role === "voter");
  const reachable = voters.filter((it) => isReachable(cluster, it)).length;
  const quorum = Math.floor(voters.length / 2) + 1;
  const votes = `Reachable voters: ${reachable} of ${voters.length}. A quorum needs ${quorum}.`;
  const leader = status.members.find((it) => it.leader);
  if (!leader)
    return health("bad", "No leader", `Writes cannot succeed until a leader is elected. ${votes}`);
  const problems = status.errors.map(explained).join(" ");
  if (status.serving !== "serving") return health("bad", "Not serving", problems);
  if (problems) return health("bad", "Alarm", problems);

  const lost = status.members.filter((it) => !isReachable(cluster, it)).map(memberName);
  if (lost.length) {
    const verb = lost.length === 1 ? "is" : "are";
    return health("warn", "Degraded", `${lost.join(", ")} ${verb} unreachable. ${votes}`);
  }
  const unready = status.members.filter((it) => reportOn(cluster, it)?.ready === false);
  if (unready.length) {
    const detail = `The operator reports ${unready.map(memberName).join(", ")} as not ready.`;
    return health("warn", "Degraded", detail);
  }
  const used = status.db_size_in_use_bytes / (status.quota_bytes || Infinity);
  if (used >= QUOTA_WARNING) {
    const detail = `${status.name} uses ${Math.floor(used * 100)}% of its quota. Delete keys and compact, or raise the quota.`;
    return health("warn", "Low on space", detail);
  }
  if (status.certificate_warning) {
    return health("warn", "Certificate due", explained(status.certificate_warning));
  }
  const stalled = operator?.conditions?.find((it) => it.type === "Stalled" && it.status === "True");
  if (stalled && operatorAgeMs < OPERATOR_STALE_MS) {
    return health("warn", "Operator blocked", stalled.message);
  }
  const spare = voters.length - quorum;
  const tolerance = spare
    ? `The cluster tolerates ${counted(spare, "member failure")}.`
    : "The cluster cannot tolerate a member failure.";
  const all = status.members.length;
  const isConfirmed = status.role === "leader" || !!reportOn(cluster, leader);
  const state =
    all === 1
      ? `${leader.name} is the only member.`
      : `All ${all} members are ${isConfirmed ? "reachable" : "connected"}, and ${leader.name} is the leader.`;
  return health("good", "Healthy", `${state} ${tolerance}`);
}
