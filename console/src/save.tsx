// Takes data out of the page, to a file or to the clipboard.

import { useEffect, useState } from "preact/hooks";

const CONFIRMATION_MS = 1500;

export function saveFile(name: string, parts: BlobPart[]): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob(parts, { type: "application/octet-stream" }));
  link.download = name.replace(/[^\w.-]/g, "_").slice(0, 100);
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

async function copy(text: string): Promise<boolean> {
  if (navigator.clipboard) {
    return navigator.clipboard.writeText(text).then(
      () => true,
      () => false,
    );
  }
  // Browsers offer the clipboard API only over HTTPS and on localhost.
  const supply = (event: ClipboardEvent) => {
    event.clipboardData?.setData("text/plain", text);
    event.preventDefault();
  };
  document.addEventListener("copy", supply);
  const isCopied = document.execCommand("copy");
  document.removeEventListener("copy", supply);
  return isCopied;
}

/** `what` completes the button's accessible name, as in "Copy key". */
export function Copy({ what, text }: { what: string; text(): string }) {
  const [outcome, setOutcome] = useState<string>();
  useEffect(() => {
    const timer = outcome ? setTimeout(() => setOutcome(undefined), CONFIRMATION_MS) : undefined;
    return () => clearTimeout(timer);
  }, [outcome]);
  return (
    <button
      type="button"
      class="copy"
      aria-label={outcome ?? `Copy ${what}`}
      aria-live="polite"
      onClick={async () => setOutcome((await copy(text())) ? "Copied" : "Copy failed")}
    >
      {outcome ?? "Copy"}
    </button>
  );
}
