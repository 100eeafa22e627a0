// The cluster as one member sees it: its name, its members, and the verdict on its health.

import { call } from "./api";
import { type Int, count, int } from "./format";

export interface Member {
  id: string;
  name: string;
  role: string;
  leader: boolean;

  client_urls: string[];
  peer_urls: string[];
  matched_index: number | null;
}

/** The verdict on the cluster's health, which the leader computes. */
interface Verdict {
  verdict: "healthy" | "degraded" | "no-space" | "unavailable" | "unknown";
  summary: string;
  faults: { id: string; reason: string }[];
}

/** The response of GET /status. */
export interface Status {
  name: string;
  health: Verdict;
  version: string;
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
const RESPONSE_MS_MAX = 5000;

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

/** What the verdict says is wrong with a member, such as "cut off". */
export const faultOf = ({ status }: Cluster, { id }: Member): string | undefined =>
  status.health.faults.find((it) => it.id === id)?.reason.replace("-", " ");

/** Whether the verdict knows the state of the members that it does not name. */
export const knowsMembers = ({ status }: Cluster): boolean => status.health.verdict !== "unknown";

/** Only the leader knows the lag of other members. A follower uses the operator's last report. */
export function lagOf(cluster: Cluster, member: Member): string {
  const { status } = cluster;
  const index = member.id === status.member_id ? status.applied_index : member.matched_index;
  const reported =
    faultOf(cluster, member) === "unreachable" ? undefined : reportOn(cluster, member)?.lag;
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

const VERDICTS: Record<Verdict["verdict"], [Tone, string]> = {
  healthy: ["good", "Healthy"],
  degraded: ["warn", "Degraded"],
  "no-space": ["bad", "No space"],
  unavailable: ["bad", "Unavailable"],
  unknown: ["bad", "Unknown"],
};

/** Returns the member's verdict. `error` is the failure of the latest request, if any. */
export function healthOf({ status }: Cluster, error?: Error): Health {
  const [tone, label] = VERDICTS[error ? "unknown" : status.health.verdict];
  const detail = error
    ? `${status.name} did not report its status. The figures shown are out of date.`
    : status.health.summary.replace(/`([^`]*)`/g, "“$1”");
  return { tone, label, detail };
}
