// The first page: health, members, live charts and recent changes.

import { BackupSummary } from "./archive";
import { Chart } from "./chart";
import {
  type Cluster,
  type Health,
  type Status,
  faultOf,
  knowsMembers,
  lagOf,
  memberName,
} from "./cluster";
import { count, size } from "./format";
import { useLoad, useTicks } from "./live";
import { Badge } from "./parts";
import { RecentChanges } from "./recent";
import { useRights } from "./rights";
import { SAMPLE_MS, loadSamples } from "./samples";

const rate = (value: number) => (value > 0 && value < 9.95 ? value.toFixed(1) : count(value));

/** The first bucket of the histogram ends at 1 ms, and the last starts at 8.192 s. */
function latency(ms: number): string {
  if (ms <= 1) return "≤ 1\u00a0ms";
  if (ms === 8192) return "> 8\u00a0s";
  return ms < 1000 ? `${rate(ms)}\u00a0ms` : `${rate(ms / 1000)}\u00a0s`;
}

function Charts({ status }: { status: Status }) {
  const { value } = useLoad(loadSamples, [], useTicks(SAMPLE_MS));
  const member = { points: value?.points ?? [], scope: "This member" };
  const { quota_bytes: quota, db_size_in_use_bytes: used } = status;
  return (
    <div class="charts">
      <Chart
        {...member}
        title="Requests per second"
        format={rate}
        series={[
          { name: "writes", of: "writes" },
          { name: "reads", of: "reads" },
        ]}
      />
      <Chart
        {...member}
        title="Latency, 99th percentile"
        format={latency}
        series={[
          { name: "writes", of: "writeMs" },
          { name: "reads", of: "readMs" },
        ]}
      />
      <Chart
        {...member}
        scope="Cluster"
        title="Revisions per second"
        format={rate}
        series={[{ name: "through all members", of: "revisions" }]}
      />
      <Chart
        {...member}
        title="Database size"
        format={size}
        isBytes
        series={[{ name: quota ? `of ${size(quota)} quota` : "with no quota", of: "bytes" }]}
      >
        {!!quota && (
          <meter aria-label="Quota used" max={quota} high={quota * 0.8} optimum={0} value={used} />
        )}
      </Chart>
      <Chart
        {...member}
        title="Watchers"
        format={count}
        isStepped
        series={[{ name: "including consoles", of: "watchers" }]}
      />
      <Chart
        {...member}
        title="Leader changes"
        format={count}
        isStepped
        series={[{ name: "seen since it started", of: "leaderChanges" }]}
      />
      <p class="dim small">This member is {status.name}. A dashed line marks a leader change.</p>
    </div>
  );
}

export function MemberList({ cluster, hasLink }: { cluster: Cluster; hasLink?: boolean }) {
  const { status } = cluster;
  return (
    <section class="card" aria-label="Members">
      <div class="row">
        <h2 class="grows">Members</h2>
        {hasLink && (
          <a class="small" href="#/members">
            Details
          </a>
        )}
      </div>
      <ul class="list">
        {status.members.map((it) => {
          const fault = faultOf(cluster, it);
          const lag = lagOf(cluster, it);
          const tone = fault ? "is-bad" : knowsMembers(cluster) ? "is-good" : "is-warn";
          const notes = [
            it.id === status.member_id && "this member",
            fault !== "unreachable" && /^\d/.test(lag) && `${lag} behind`,
          ];
          return (
            <li key={it.id}>
              <span class={`dot ${tone}`} />
              <span class="grows">
                {memberName(it)} <span class="dim small">{notes.filter(Boolean).join(", ")}</span>
              </span>
              {fault ? (
                <Badge tone="bad">{fault}</Badge>
              ) : it.leader ? (
                <Badge tone="good">leader</Badge>
              ) : (
                <span class="dim">{it.role === "voter" ? "follower" : it.role}</span>
              )}
            </li>
          );
        })}
      </ul>
    </section>
  );
}

export function Overview({ cluster, health }: { cluster: Cluster; health: Health }) {
  const { status } = cluster;
  const { is_root } = useRights();
  return (
    <div class="page overview">
      <section class={`card health is-${health.tone}`} aria-label="Health">
        <div role="status" class="grows">
          <h1>
            <span class="dot" /> {health.label}
          </h1>
          <p>{health.detail}</p>
        </div>
        <dl>
          {Object.entries({
            Keys: status.keys,
            Revision: status.revision,
            "Raft term": status.term,
          }).map(([name, value]) => (
            <div>
              <dt>{name}</dt>
              <dd>{count(value)}</dd>
            </div>
          ))}
        </dl>
        {is_root && <BackupSummary />}
      </section>
      <MemberList cluster={cluster} hasLink />
      <Charts status={status} />
      <RecentChanges status={status} />
    </div>
  );
}
