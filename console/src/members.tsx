// How the cluster is: its members, what its operator does, and the requests that took long.

import { bytes, call } from "./api";
import { type Int, count, counted, duration, int, size, time } from "./format";
import { useLoad, useTicks } from "./live";
import { Badge, KeyLink, Problem, Table } from "./parts";

interface Member {
  id: string;
  name: string;
  role: string;
  leader: boolean;
  client_urls: string[];
  matched_index: number | null;
  last_contact_ms: number | null;
  connected: boolean | null;
}

/** As GET /status has it. */
interface Status {
  name: string;
  version: string;
  role: string;
  member_id: string;
  term: number;
  commit_index: number;
  applied_index: number;
  revision: number;
  compact_revision: number;
  keys: number;
  db_size_bytes: number;
  db_size_in_use_bytes: number;
  quota_bytes: number | null;
  disk_bytes: number;
  disk_free_bytes: number;
  errors: string[];
  members: Member[];
}

/** As a KvCluster has it. */
interface Operator {
  phase?: string;
  members?: { memberId?: string; lag?: number; state: string }[];
  conditions?: { type: string; status: string; reason: string; message: string }[];
}

/** An operator speaks at least once a minute. */
const STALE_MS = 150_000;
const CONTACT_MS_MAX = 2000;

async function loadOverview(signal: AbortSignal) {
  type Answer = { status: string; operator_status?: string; operator_status_age_ms?: Int };
  const answer = await call<Answer>("inspect/overview", {}, signal);
  return {
    status: JSON.parse(answer.status) as Status,
    operator: JSON.parse(answer.operator_status ?? "null") as Operator | null,
    ageMs: int(answer.operator_status_age_ms),
  };
}

function Fact(props: { name: string; children: string; used?: number; of?: number | null }) {
  return (
    <div>
      <dt>{props.name}</dt>
      <dd>
        {props.children}
        {!!props.of && (
          <meter
            aria-label={`${props.name} in use`}
            max={props.of}
            high={props.of * 0.8}
            optimum={0}
            value={props.used}
          />
        )}
      </dd>
    </div>
  );
}

export function Members() {
  const { value, error } = useLoad(loadOverview, [], useTicks(1000));
  if (!value)
    return (
      <div class="page">
        <h1>Members</h1>
        <Problem error={error} />
      </div>
    );
  const { status, operator, ageMs } = value;
  const isOwn = (member: Member) => member.id === status.member_id;
  const isReached = (it: Member) =>
    isOwn(it) || (it.connected && (it.last_contact_ms ?? 0) <= CONTACT_MS_MAX);
  const lag = (member: Member) => {
    if (isOwn(member)) return status.commit_index - status.applied_index;
    if (member.matched_index !== null) return status.commit_index - member.matched_index;
    const told = operator?.members?.find((it) => it.memberId === member.id.padStart(16, "0"));
    return ageMs < STALE_MS ? told?.lag : undefined;
  };
  const consoleOf = ({ client_urls }: Member) =>
    client_urls.find((url) => /^https?:\/\//.test(url));
  const isGood = (it: { type: string; status: string }) =>
    it.status === (/Reconciling|Stalled/.test(it.type) ? "False" : "True");
  return (
    <div class="page">
      <h1>Members</h1>
      <Problem error={error} />
      {status.errors.map((text) => (
        <p class="note bad">{text}</p>
      ))}
      <Table
        label="Members"
        rows={status.members.toSorted((a, b) => a.name.localeCompare(b.name))}
        empty="This node has not joined a cluster."
        columns={{
          Name: (it) =>
            isOwn(it) ? (
              <b>{it.name} (this one)</b>
            ) : consoleOf(it) ? (
              <a href={`${consoleOf(it)}/console/#/members`}>{it.name}</a>
            ) : (
              it.name || "not started"
            ),
          ID: (it) => <code>{it.id}</code>,
          Role: (it) => (it.leader ? <Badge tone="good">leader</Badge> : it.role),
          Contact: (it) => (isReached(it) ? "yes" : <Badge tone="bad">lost</Badge>),
          Lag: (it) => {
            const entries = lag(it);
            return entries === undefined
              ? "known to the leader"
              : entries > 0
                ? `behind by ${count(entries)}`
                : "caught up";
          },
        }}
      />
      <h2>This member</h2>
      <dl>
        <Fact name="Keys">{count(status.keys)}</Fact>
        <Fact name="Revision">{`${count(status.revision)}${status.compact_revision > 0 ? `, compacted at ${count(status.compact_revision)}` : ""}`}</Fact>
        <Fact name="Quota" used={status.db_size_in_use_bytes} of={status.quota_bytes}>
          {`${size(status.db_size_in_use_bytes)} of ${status.quota_bytes ? size(status.quota_bytes) : "no limit"}`}
        </Fact>
        <Fact name="Disk" used={status.disk_bytes - status.disk_free_bytes} of={status.disk_bytes}>
          {`${size(status.disk_free_bytes)} free of ${size(status.disk_bytes)}`}
        </Fact>
        <Fact name="Term">{count(status.term)}</Fact>
        <Fact name="Version">{status.version}</Fact>
      </dl>
      <h2>Operator</h2>
      {operator ? (
        <p class={ageMs < STALE_MS ? "dim" : "note bad"}>
          {operator.phase}, as it said {duration(ageMs)} ago.
          {ageMs >= STALE_MS && " Check that it runs."}
        </p>
      ) : (
        <p class="dim">No operator has spoken to this member since it started.</p>
      )}
      <Table
        label="Conditions"
        rows={operator?.conditions}
        columns={{
          Condition: (it) => it.type,
          Status: (it) => (
            <Badge
              tone={
                isGood(it)
                  ? "good"
                  : /Reconciling/.test(it.type) || it.reason === "Disabled"
                    ? "plain"
                    : "bad"
              }
            >
              {it.status}
            </Badge>
          ),
          Reason: (it) => it.reason,
          Message: (it) => it.message,
        }}
      />
    </div>
  );
}

const PHASES = {
  check_us: "checks",
  room_us: "waiting for memory",
  quorum_us: "quorum and apply",
  read_us: "reading",
};

type Phase = keyof typeof PHASES;
type SlowRequest = Partial<Record<Phase | "unix_ms" | "kind" | "key" | "caller" | "error", string>>;

export function Slow() {
  type Answer = { threshold_ms?: Int; requests?: SlowRequest[] };
  const { value, error } = useLoad(
    (signal) => call<Answer>("inspect/slow", {}, signal),
    [],
    useTicks(2000),
  );
  const phases = (it: SlowRequest) =>
    (Object.keys(PHASES) as Phase[]).map((name) => ({ name, us: int(it[name]) }));
  const total = (it: SlowRequest) => phases(it).reduce((sum, { us }) => sum + us, 0);
  const ms = (us: number) => `${(us / 1000).toFixed(1)}\u00a0ms`;
  return (
    <div class="page">
      <h1>Slow requests</h1>
      <Problem error={error} />
      {value && (
        <p class="dim">
          The last {counted(value.requests?.length, "request")} to this member that took more than{" "}
          {count(value.threshold_ms)} ms.
        </p>
      )}
      <Table
        label="Slow requests"
        rows={value?.requests}
        columns={{
          Time: (it) => time(it.unix_ms),
          Request: (it) => (
            <>
              {it.kind} {it.key && <KeyLink of={bytes(it.key)} />}{" "}
              {it.error && <Badge tone="bad">{it.error}</Badge>}
            </>
          ),
          By: (it) => it.caller,
          Took: (it) => ms(total(it)),
          Phases: (it) => (
            <>
              <div class="bar">
                {phases(it).map(({ name, us }) => (
                  <span class={name} style={{ flexGrow: String(us) }} />
                ))}
              </div>
              <span class="dim">
                {phases(it)
                  .filter(({ us }) => us * 50 > total(it))
                  .map(({ name, us }) => `${PHASES[name]} ${ms(us)}`)
                  .join(", ")}
              </span>
            </>
          ),
        }}
      />
    </div>
  );
}
