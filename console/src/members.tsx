// How the cluster is: its members, what its operator does, and the requests that took long.

import { useState } from "preact/hooks";
import { bytes, call } from "./api";
import { Backup } from "./backup";
import {
  type Cluster,
  type Condition,
  type Member,
  OPERATOR_STALE_MS,
  explained,
  faultOf,
  knowsMembers,
  lagOf,
  memberName,
} from "./cluster";
import { type Int, count, duration, int, size, time } from "./format";
import { type Loaded, useLoad, useTicks } from "./live";
import { Badge, Fact, KeyLink, Problem, Table, useQuestion } from "./parts";
import { useRights } from "./rights";
import { Copy } from "./save";

/** The subject of each condition, and what True and False mean for it. */
const CONDITIONS: Record<string, [subject: string, ifTrue: string, ifFalse: string]> = {
  Available: ["Service", "available", "unavailable"],
  BackupReady: ["Backup", "ready", "not ready"],
  QuorumHealthy: ["Quorum", "healthy", "unhealthy"],
  Ready: ["Members", "ready", "not ready"],
  Reconciling: ["Changes", "in progress", "idle"],
  Stalled: ["Operator", "blocked", "not blocked"],
  StorageReady: ["Storage", "ready", "not ready"],
  TLSReady: ["TLS", "ready", "not ready"],
};

/** The row for TLS already says that it is disabled. */
const TLS_WARNINGS = / Warnings: (spec\.tls\.\w+\.mode: traffic is not encrypted(; |\.$))+$/;

function ConditionState({ type, status, reason }: Condition) {
  if (reason === "Disabled") return <Badge tone="plain">disabled</Badge>;
  const isGood = status === (/Reconciling|Stalled/.test(type) ? "False" : "True");
  const text = status === "Unknown" ? "unknown" : CONDITIONS[type]?.[status === "True" ? 1 : 2];
  return (
    <Badge tone={isGood ? "good" : type === "Reconciling" ? "plain" : "bad"}>
      {text ?? status}
    </Badge>
  );
}

function Urls({ of, what }: { of: string[]; what: string }) {
  return (
    <ul>
      {of.map((url) => (
        <li>
          <code>{url}</code> <Copy what={what} text={() => url} />
        </li>
      ))}
    </ul>
  );
}

export function Members({ value, error, reload }: Loaded<Cluster>) {
  const { mayManage } = useRights();
  const [isBackingUp, setBackingUp] = useState(false);
  const [ask, dialog] = useQuestion(reload);
  if (!value)
    return (
      <div class="page">
        <h1>Members</h1>
        <Problem error={error} />
      </div>
    );
  const { status, operator, operatorAgeMs: ageMs } = value;
  const isOwn = (member: Member) => member.id === status.member_id;
  const consoleOf = ({ client_urls }: Member) =>
    client_urls.find((url) => /^https?:\/\//.test(url));
  const isLeader = status.role === "leader";
  const transfer = (to: Member) =>
    ask({
      title: `Make ${to.name} the leader`,
      verb: "Transfer leadership",
      children: (
        <p>
          {status.name} becomes a follower. Requests that are in progress may be delayed or may need
          a retry.
        </p>
      ),
      act: () =>
        call("maintenance/transfer-leadership", { targetID: String(BigInt(`0x${to.id}`)) }),
    });
  return (
    <div class="page members">
      <div class="row">
        <h1 class="grows">Members</h1>
        {mayManage && <button onClick={() => setBackingUp(true)}>Download a backup</button>}
      </div>
      <Problem error={error} />
      {status.errors.map((text) => (
        <p class="note bad">{explained(text)}</p>
      ))}
      {status.certificate_warning && (
        <p class="note bad">{explained(status.certificate_warning)}</p>
      )}
      <Table
        label="Members"
        rows={status.members}
        empty="This member has not joined a cluster."
        columns={{
          Name: (it) => (
            <>
              {isOwn(it) ? (
                <b>{it.name} (this member)</b>
              ) : consoleOf(it) ? (
                <a href={`${consoleOf(it)}/console/#/members`}>{it.name}</a>
              ) : (
                memberName(it)
              )}
              <p class="dim">
                <code>{it.id}</code> <Copy what="member ID" text={() => it.id} />
              </p>
            </>
          ),
          Role: (it) =>
            it.leader ? (
              <Badge tone="good">leader</Badge>
            ) : it.role === "voter" ? (
              "follower"
            ) : (
              it.role
            ),
          Status: (it) => {
            const fault = faultOf(value, it);
            if (fault) return <Badge tone="bad">{fault}</Badge>;
            return knowsMembers(value) ? "reachable" : "unknown";
          },
          Lag: (it) => lagOf(value, it),
          "Client URL": (it) => <Urls of={it.client_urls} what="client URL" />,
          "Peer URL": (it) => <Urls of={it.peer_urls} what="peer URL" />,
          Actions:
            mayManage &&
            isLeader &&
            status.members.length > 1 &&
            ((it) =>
              !it.leader &&
              it.role === "voter" &&
              !faultOf(value, it) && <button onClick={() => transfer(it)}>Make leader</button>),
        }}
      />
      {!isLeader && (
        <p class="dim">
          Open the leader's console to see the exact lag{mayManage && " or to transfer leadership"}.
        </p>
      )}
      <h2>This member</h2>
      <dl>
        <Fact name="Keys">{count(status.keys)}</Fact>
        <Fact name="Revision">{`${count(status.revision)}${status.compact_revision > 0 ? `, compacted at ${count(status.compact_revision)}` : ""}`}</Fact>
        <Fact name="Quota" used={status.db_size_in_use_bytes} of={status.quota_bytes}>
          {`${size(status.db_size_in_use_bytes)} used${status.quota_bytes ? ` of ${size(status.quota_bytes)}` : ", no limit"}`}
        </Fact>
        <Fact name="Disk" used={status.disk_bytes - status.disk_free_bytes} of={status.disk_bytes}>
          {`${size(status.disk_bytes - status.disk_free_bytes)} used of ${size(status.disk_bytes)}`}
        </Fact>
        <Fact name="Raft term">{count(status.term)}</Fact>
        <Fact name="Quorate version">{status.version}</Fact>
      </dl>
      <h2>Operator</h2>
      {operator ? (
        <p class={ageMs < OPERATOR_STALE_MS ? "dim" : "note bad"}>
          Phase: {operator.phase}. The operator last reported {duration(ageMs)} ago.
          {ageMs >= OPERATOR_STALE_MS && " Check that it is running."}
        </p>
      ) : (
        <p class="dim">No operator has reported to this member since it started.</p>
      )}
      <Table
        label="Conditions"
        rows={operator?.conditions}
        columns={{
          Check: (it) => CONDITIONS[it.type]?.[0] ?? it.type,
          State: (it) => <ConditionState {...it} />,
          Message: (it) => it.message.replace(TLS_WARNINGS, ""),
          Condition: (it) => (
            <span class="dim small">
              {it.type}: {it.reason}
            </span>
          ),
        }}
      />
      {isBackingUp && <Backup status={status} close={() => setBackingUp(false)} />}
      {dialog}
    </div>
  );
}

const PHASES = {
  check_us: "validation",
  room_us: "waiting for memory",
  quorum_us: "quorum and apply",
  read_us: "reading values",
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
  const longest = Math.max(1, ...(value?.requests ?? []).map(total));
  const ms = (us: number) => `${(us / 1000).toFixed(1)}\u00a0ms`;
  return (
    <div class="page slow">
      <h1>Slow requests</h1>
      <Problem error={error} />
      {value && (
        <p class="dim">
          This member keeps the last 100 requests that took more than {count(value.threshold_ms)}{" "}
          ms.
        </p>
      )}
      <Table
        label="Slow requests"
        rows={value && (value.requests ?? [])}
        empty="There have been no slow requests."
        columns={{
          Time: (it) => time(it.unix_ms),
          Request: (it) => (
            <>
              {it.kind} {it.key && <KeyLink of={bytes(it.key)} />}{" "}
              {it.error && <Badge tone="bad">{it.error}</Badge>}
            </>
          ),
          Client: (it) => it.caller,
          Duration: (it) => ms(total(it)),
          Phases: (it) => (
            <>
              <div class="bar">
                {phases(it).map(({ name, us }) => (
                  <span class={name} style={{ width: `${(100 * us) / longest}%` }} />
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
