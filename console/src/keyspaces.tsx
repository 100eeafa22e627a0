// Keyspaces with their usage and limits.

import { call } from "./api";
import { type Int, count, int, size } from "./format";
import { useLoad, useTicks } from "./live";
import { Badge, Problem, Table } from "./parts";
import { keysLink } from "./route";
import { loadSamples } from "./samples";

interface Keyspace {
  name: string;
  keys?: Int;
  leases?: Int;
  used_bytes?: Int;
  settings?: {
    clients?: string[];
    quota_bytes?: Int;
    requests_per_second?: Int;
    write_bytes_per_second?: Int;
    suspended?: boolean;
  };
  routes?: { partition: string; partitions: unknown[] };
  stage?: "FILLING" | "FROZEN" | "MOVED";
}

const NEARLY_FULL = 0.9;

/** Says which limit affects a keyspace. `limit` is what this member has recently seen. */
function trouble({ used_bytes, settings }: Keyspace, limit?: string): string | undefined {
  const used = int(used_bytes) / (int(settings?.quota_bytes) || Infinity);
  if (limit === "quota" || used >= 1) return "full";
  return limit ? "throttled" : used > NEARLY_FULL ? "nearly full" : undefined;
}

function Usage({ of, isWell }: { of: Keyspace; isWell: boolean }) {
  const quota = int(of.settings?.quota_bytes);
  if (!quota) return <>{size(of.used_bytes)}</>;
  return (
    <div class="row">
      <meter
        aria-label={`Quota used by ${of.name}`}
        class={isWell ? "" : "is-limited"}
        max={quota}
        value={int(of.used_bytes)}
      />
      <span>
        {size(of.used_bytes)} of {size(quota)}
      </span>
    </div>
  );
}

function rates({ settings = {} }: Keyspace): string {
  const { requests_per_second: requests, write_bytes_per_second: bytes } = settings;
  const limits = [requests && `${count(requests)} requests/s`, bytes && `${size(bytes)}/s written`];
  return limits.filter(Boolean).join(", ") || "none";
}

export function Keyspaces() {
  const { value, error } = useLoad(
    (signal) => call<{ keyspaces?: Keyspace[] }>("keyspace/list", {}, signal),
    [],
    useTicks(2000),
  );
  const limited = new Map(useLoad(loadSamples, [], useTicks(2000)).value?.limited);
  const troubleOf = (keyspace: Keyspace) => trouble(keyspace, limited.get(keyspace.name));
  return (
    <div class="page">
      <h1>Keyspaces</h1>
      <Problem error={error} />
      <Table
        label="Keyspaces"
        rows={value && (value.keyspaces ?? [])}
        empty="There are no keyspaces. To give a tenant its own keys and limits, apply a KvKeyspace or run quorate keyspace add."
        columns={{
          Keyspace: (it) => (
            <>
              <a href={keysLink({ folder: `keyspaces/${it.name}/` })}>{it.name}</a>{" "}
              {it.stage && <Badge tone="bad">{it.stage.toLowerCase()}</Badge>}{" "}
              {it.settings?.suspended && <Badge tone="bad">suspended</Badge>}{" "}
              {troubleOf(it) && <Badge tone="bad">{troubleOf(it)}</Badge>}
              {it.routes && it.routes.partitions.length > 1 && (
                <p class="dim small">
                  Only partition {it.routes.partition} of {it.routes.partitions.length}
                </p>
              )}
            </>
          ),
          Size: (it) => <Usage of={it} isWell={!troubleOf(it)} />,
          Keys: (it) => count(it.keys),
          Leases: (it) => count(it.leases),
          "Rate limits": rates,
          Clients: (it) => it.settings?.clients?.join(", ") ?? "none",
        }}
      />
    </div>
  );
}
