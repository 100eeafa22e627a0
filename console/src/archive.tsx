// Continuous backup: the state of the archive, and the window that can be restored from it.

import { useState } from "preact/hooks";
import { Refusal, call } from "./api";
import { Backup } from "./backup";
import type { Status, Tone } from "./cluster";
import { type Int, count, duration, int, time } from "./format";
import { useLoad, useTicks } from "./live";
import { Fact, Problem } from "./parts";
import { useRights } from "./rights";
import { Copy } from "./save";

/** The leader lists the bucket when it is asked, and buckets charge for each listing. */
const POLL_MS = 10_000;
/** The first response can precede that listing, so a few retries come sooner. */
const RETRY_MS = 1000;
const RETRIES = 3;

/** The gateway's code for a route that it does not have. */
const NOT_FOUND = 5;

/** The response of POST /v3/backup/status. */
interface Archive {
  url?: string;
  health?: string;
  problem?: string;
  timeline?: string;
  first_revision?: Int;
  first_unix_ms?: Int;
  last_revision?: Int;
  last_unix_ms?: Int;
  base_unix_ms?: Int;
  lag_ms?: Int;
  gap?: string;
  prune_problem?: string;
  encrypted?: boolean;
}

const HEALTHS: Record<string, [tone: Tone, label: string]> = {
  HEALTH_OK: ["good", "Healthy"],
  HEALTH_NO_BASE: ["warn", "No base yet"],
  HEALTH_LAGGING: ["warn", "Lagging"],
  HEALTH_DENIED: ["bad", "Access denied"],
  HEALTH_UNREACHABLE: ["bad", "Bucket unreachable"],
  HEALTH_MISCONFIGURED: ["bad", "Misconfigured"],
};

/** Null if the member's version does not have the call. */
const loadArchive = (signal: AbortSignal) =>
  call<Archive>("backup/status", {}, signal).catch((error: Error) => {
    if (error instanceof Refusal && error.code === NOT_FOUND) return null;
    throw error;
  });

/** Polls while the component is shown. The call needs the root role. */
function useArchive() {
  const [unread, setUnread] = useState(0);
  const load = async (signal: AbortSignal) => {
    const archive = await loadArchive(signal);
    setUnread((before) => (archive?.url && !archive.health ? before + 1 : 0));
    return archive;
  };
  return useLoad(load, [], useTicks(unread > 0 && unread <= RETRIES ? RETRY_MS : POLL_MS));
}

const hasWindow = (archive: Archive) => int(archive.first_unix_ms) > 0;

const quoted = (word: string) =>
  /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;

/** Without --at it restores the end, so the text does not change while it is being selected. */
function restoreCommand({ url = "", timeline = "", encrypted }: Archive): string {
  return [
    `quorate backup restore ${quoted(url)}`,
    `--timeline ${quoted(timeline)}`,
    !url.startsWith("file:") && "--backup-credentials CREDENTIALS",
    encrypted && "--backup-key-file KEYS",
    "--data-dir restored",
  ]
    .filter(Boolean)
    .join(" \\\n  ");
}

function HealthPill({ health }: Archive) {
  const [tone, label] = HEALTHS[health ?? ""] ?? [];
  return tone ? (
    <span class={`pill is-${tone}`}>
      <span class="dot" /> {label}
    </span>
  ) : (
    <span class="dim">{health ?? "Reading the archive…"}</span>
  );
}

function Details({ archive }: { archive: Archive }) {
  const { url = "", timeline, problem, gap, prune_problem } = archive;
  const point = (unixMs: Int, revision: Int) => (
    <>
      {time(unixMs)}
      <p class="dim">revision {count(revision)}</p>
    </>
  );
  return (
    <>
      <div class="row" role="status">
        <HealthPill {...archive} />
      </div>
      {problem && (
        <p class={HEALTHS[archive.health ?? ""]?.[0] === "bad" ? "note bad" : "note"}>{problem}</p>
      )}
      {gap && <p class="note">There is a gap before this timeline: {gap}</p>}
      {prune_problem && <p class="note">Expired objects could not be deleted: {prune_problem}</p>}
      <dl>
        <Fact name={archive.encrypted ? "Archive, encrypted" : "Archive"}>
          <code>{url}</code> <Copy what="archive URL" text={() => url} />
        </Fact>
        {timeline && (
          <Fact name="Timeline">
            <code>{timeline}</code>
          </Fact>
        )}
      </dl>
      {hasWindow(archive) && (
        <>
          <dl>
            <Fact name="Restorable from">
              {point(archive.first_unix_ms, archive.first_revision)}
            </Fact>
            <Fact name="Restorable to">{point(archive.last_unix_ms, archive.last_revision)}</Fact>
            <Fact name="Latest base">{time(archive.base_unix_ms)}</Fact>
            <Fact name="Lag">{archive.health ? duration(int(archive.lag_ms)) : "Unknown"}</Fact>
          </dl>
          <div class="row">
            <h2 class="grows">Restore</h2>
            <Copy what="restore command" text={() => restoreCommand(archive)} />
          </div>
          <pre class="wraps" role="group" aria-label="Restore command">
            {restoreCommand(archive)}
          </pre>
          <p class="dim">
            This restores the end of the timeline into a new data directory. For an earlier point,
            add <code>--at</code> with a time or a revision. If the members use{" "}
            <code>--backup-endpoint</code> or other access flags, add those too. On Kubernetes,
            create a KvCluster with <code>spec.bootstrap.restore</code> instead.
          </p>
        </>
      )}
    </>
  );
}

function State() {
  const { value, error } = useArchive();
  return (
    <>
      <Problem error={error} />
      {value === null ? (
        <p class="dim">This member's version does not support continuous backup.</p>
      ) : value?.url ? (
        <Details archive={value} />
      ) : (
        value && (
          <p class="dim">
            Continuous backup is off. To turn it on, start the members with{" "}
            <code>--backup-url</code>, or set <code>spec.backup.url</code> in the KvCluster.
          </p>
        )
      )}
    </>
  );
}

export function BackupPage({ status }: { status?: Status }) {
  const { is_root, mayManage } = useRights();
  const [isDownloading, setDownloading] = useState(false);
  return (
    <div class="page">
      <div class="row">
        <h1 class="grows">Backup</h1>
        {mayManage && <button onClick={() => setDownloading(true)}>Download a backup</button>}
      </div>
      {is_root ? <State /> : <p class="dim">Only users with the root role can see the backup.</p>}
      {isDownloading && status && <Backup status={status} close={() => setDownloading(false)} />}
    </div>
  );
}

/** One line for the overview. It is empty unless backup is on and its state is current. */
export function BackupSummary() {
  const { value, error } = useArchive();
  if (error || !value?.url) return null;
  return (
    <section class="row backup" aria-label="Backup">
      <a href="#/backup">Backup</a>
      <HealthPill {...value} />
      {hasWindow(value) && (
        <span class="dim">
          Restorable from {time(value.first_unix_ms)} to {time(value.last_unix_ms)}
        </span>
      )}
    </section>
  );
}
