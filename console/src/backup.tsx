// Downloads a snapshot: the same file that `quorate snapshot save` writes.

import { useEffect, useMemo, useState } from "preact/hooks";
import { bytes } from "./api";
import { toArray } from "./bytes";
import { type Status, clusterName } from "./cluster";
import { type Int, int, size } from "./format";
import { Dialog } from "./parts";
import { saveFile } from "./save";
import { stream } from "./stream";

const CHECKSUM_BYTES = 32;

type Progress = [received: number, total: number];

async function fetchSnapshot(signal: AbortSignal, report: (progress: Progress) => void) {
  type Chunk = { blob?: string; remaining_bytes?: Int };
  const parts: Blob[] = [];
  let [received, isDataComplete, hasChecksum] = [0, false, false];
  for await (const [chunk] of stream<Chunk>("maintenance/snapshot", [{}], signal)) {
    const part = new Blob([toArray(bytes(chunk.blob))]);
    parts.push(part);
    received += part.size;
    hasChecksum = isDataComplete && part.size === CHECKSUM_BYTES;
    isDataComplete = !int(chunk.remaining_bytes);
    report([received, received + int(chunk.remaining_bytes)]);
  }
  if (!hasChecksum) throw new Error("The snapshot is incomplete and was not saved. Try again.");
  return parts;
}

export function Backup({ status, close }: { status: Status; close(): void }) {
  const [progress, setProgress] = useState<Progress>();
  const cancel = useMemo(() => new AbortController(), []);
  useEffect(() => () => cancel.abort(), []);
  const download = async () => {
    const parts = await fetchSnapshot(cancel.signal, setProgress);
    saveFile(`${clusterName(status)}-${new Date().toISOString().slice(0, 19)}Z.db`, parts);
  };
  return (
    <Dialog title="Download a backup" verb="Download" act={download} close={close}>
      <p>
        The file is a snapshot of {status.name}, which stores {size(status.db_size_in_use_bytes)}.
        It contains all keys, users and roles, and is not encrypted.
      </p>
      <p class="dim">
        The browser holds the file until it is complete. For large or scheduled backups, use{" "}
        <code>quorate snapshot save</code>.
      </p>
      {progress && <progress aria-label="Downloaded" value={progress[0]} max={progress[1]} />}
    </Dialog>
  );
}
