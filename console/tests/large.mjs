// Ten million keys: how long the page pauses, and how long the member takes for each click.

import assert from "node:assert/strict";
import { connect } from "node:http2";
import { cpus } from "node:os";
import { setTimeout as pause } from "node:timers/promises";
import { Reader, launch } from "./browser.mjs";
import { stopAll, until, up } from "./cluster.mjs";

const KEYS = Number(process.env.KEYS ?? 10_000_000);
const BATCH = 10_000;
const [PAUSE_MS_MAX, CLICK_MS_MAX] = [100, 20];

/** Half in one flat folder, half in folders of 100 times 100. */
function keyOf(at) {
  const digits = String(at).padStart(8, "0");
  return at < KEYS / 2
    ? `flat/${digits}`
    : `deep/${digits.slice(0, 4)}/${digits.slice(4, 6)}/${digits.slice(6)}`;
}

/** Over gRPC, which takes larger transactions than the gateway. */
async function fill(origin) {
  const session = connect(origin);
  let next = 0;
  const write = async () => {
    while (next < KEYS) {
      const first = (next += BATCH) - BATCH;
      const puts = Array.from({ length: BATCH }, (_, at) => {
        const key = keyOf(first + at);
        return (
          String.fromCharCode(18, key.length + 7, 18, key.length + 5, 10, key.length) +
          key +
          "\x12\x01v"
        );
      });
      const frame = Buffer.from(`\0\0\0\0\0${puts.join("")}`, "latin1");
      frame.writeUInt32BE(frame.length - 5, 1);
      const call = session.request({
        ":method": "POST",
        ":path": "/etcdserverpb.KV/Txn",
        "content-type": "application/grpc",
      });
      await new Promise((resolve, reject) =>
        call.on("close", resolve).on("error", reject).end(frame).resume(),
      );
    }
  };
  await Promise.all([write(), write()]);
  session.close();
}

/** Members that store what they were given, and a browser that starts or ends, take the cores. */
const rest = () =>
  until("the machine is at rest", async () => {
    const idleMs = () => cpus().reduce((sum, cpu) => sum + cpu.times.idle, 0) / cpus().length;
    const before = idleMs();
    await pause(1000);
    return idleMs() - before > 800;
  });

const browser = await launch();
try {
  const config = { "max-txn-ops": String(BATCH), "election-timeout": "5000" };
  const { members } = await up(25_990, {
    config,
    quotaBackendBytes: 2 ** 32,
    storage: { size: "32Gi" },
  });
  await fill(members[0].origin);
  for (const member of members)
    await until("all keys are there", async () => (await member.status()).keys === KEYS);
  const store = members[1];
  const reader = await Reader.at(browser, store.origin, ["dark", 1400]);
  await reader.page.addInitScript(() => {
    window.longest = 0;
    new PerformanceObserver((list) =>
      list.getEntries().forEach((it) => (longest = Math.max(longest, it.duration))),
    ).observe({ type: "longtask", buffered: true });
  });
  const asked = [];
  reader.page.on(
    "request",
    (it) => /children|range|changes|search/.test(it.url()) && asked.push(it),
  );

  await rest();
  await reader.open("keys");
  await reader.row("deep/").click();
  for (const depth of [2, 3, 4])
    await reader.page.locator(`[aria-level="${depth}"]:not(:has-text("Loading"))`).nth(3).click();
  await reader.shows("v");
  await reader.row("deep/").click();
  await reader.row("flat/").click();
  await reader.row("00000000").waitFor();
  await reader.role("tree", "Keys").hover();
  await until("10,000 rows are scrolled", async () => {
    await reader.page.mouse.wheel(0, 6000);
    return reader.role("tree", "Keys").evaluate((list) => list.scrollTop > 300_000);
  });
  await reader.fill("Contains", "9/99/99");
  const began = Date.now();
  await reader.press("Enter");
  await reader.page
    .getByText(new RegExp(`^${KEYS / 200_000} keys found$`))
    .waitFor({ timeout: 120_000 });
  const [searchMs, pauseMs] = [Date.now() - began, await reader.page.evaluate("longest")];
  await reader.page.close();
  await rest();

  // The same requests again, without a browser on the same cores: the whole round trip of each.
  const times = { click: [], search: [] };
  for (const request of asked) {
    const [path, began] = [request.url().split("/v3/")[1], performance.now()];
    await store.call(path, request.postDataJSON());
    times[path.endsWith("search") ? "search" : "click"].push(performance.now() - began);
  }
  const summary = (all) =>
    `${all.length} requests, median ${all.sort((a, b) => a - b)[all.length >> 1].toFixed(1)} ms, longest ${all.at(-1).toFixed(1)} ms`;
  console.log(`${KEYS} keys on three members
longest task of the page: ${pauseMs ? `${pauseMs} ms` : "under 50 ms"}
clicks and scrolling: ${summary(times.click)}
search of all keys: ${searchMs} ms; ${summary(times.search)}`);
  assert(pauseMs <= PAUSE_MS_MAX && times.click.at(-1) <= CLICK_MS_MAX, "over the budget");
} finally {
  await browser.close();
  await stopAll();
}
