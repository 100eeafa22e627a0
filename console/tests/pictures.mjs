// The pictures of docs/pictures, from a real cluster at the usual ports. Use a release build, and an
// idle machine. The Members page shows how full the volume of TMPDIR is.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { stripVTControlCharacters } from "node:util";
import { Reader, linkTo } from "./browser.mjs";
import { scratch, underLoad, until, up } from "./cluster.mjs";
import { pod } from "./kubernetes.mjs";

const inRepository = (path) => fileURLToPath(new URL(`../../${path}`, import.meta.url));
const picture = (name) => inRepository(`docs/pictures/${name}.png`);
const CONFIG = "shop/config/checkout";

/** Returns the last frame that `quorate up` draws on a terminal, once the cluster is ready. */
async function frameOfUp() {
  const line = `stty rows 40 cols 100; exec "$QUORATE_BIN" up`;
  const terminal = spawn("script", ["-qfec", line, "/dev/null"], { cwd: scratch });
  let written = "";
  terminal.stdout.on("data", (text) => (written += text));
  const last = () => {
    const text = stripVTControlCharacters(written).replaceAll("\r", "");
    return text.slice(text.lastIndexOf("local  "));
  };
  await until("a ready cluster", () => /ready 3\/3[^]*nothing to do/.test(last()));
  await pause(1000);
  const frame = last();
  terminal.stdin.write("\x03");
  await once(terminal, "exit");
  return frame;
}

async function ofTerminal(browser) {
  const table = await frameOfUp();
  const page = await browser.newPage({ viewport: { width: 1100, height: 600 } });
  await page.setContent(
    '<pre style="margin:0;padding:20px;width:fit-content;background:#14181d;color:#e3e8ed;font:14px/1.4 monospace;white-space:pre-wrap"></pre>',
  );
  await page
    .locator("pre")
    .evaluate((pre, text) => (pre.textContent = text), `$ cargo run -- up\n${table.trimEnd()}`);
  await page.locator("pre").screenshot({ path: picture("up") });
}

async function fill(store) {
  await store.addUser("root", "root");
  await store.addUser(
    "ada",
    "shop",
    ["READWRITE", "shop/", "shop0"],
    ["READ", "/registry/", "/registry0"],
  );
  await store.call("auth/enable");
  await store.logIn("root");
  await store.putAll(
    Array.from({ length: 2400 }, (_, at) => `shop/orders/${10_000 + at}`),
    '{"state":"paid"}',
  );
  await store.putAll(["shop/config/catalog", "shop/config/search", "shop/flags/dark-launch"], "on");
  await store.put("/registry/pods/shop/web-0", pod("web-0", "shop/web:4.2"));
  const config = {
    currency: "EUR",
    payment: { provider: "acme", retries: 3, timeout: "5s" },
    regions: ["eu-west", "eu-north"],
  };
  await store.put(CONFIG, JSON.stringify(config));
  for (const [at, ttl] of [90, 300, 3600].entries())
    await store.put(`shop/workers/${at}`, "alive", await store.grant(ttl));
  for (const name of ["deploy", "deploy", "deploy"]) await store.claim(name);
  for (const address of ["10.0.0.7:8080", "10.0.0.8:8080"])
    await store.claim("shop/primary", address);
  for (const [name, mebibytes, keys] of [
    ["billing", 8, 5200],
    ["search", 16, 3100],
    ["tracking", 4, 400],
  ]) {
    const settings = { clients: [name], quota_bytes: mebibytes << 20, requests_per_second: 500 };
    await until("keyspaces", () => store.call("keyspace/set", { name, settings }));
    const names = Array.from({ length: keys }, (_, at) => `keyspaces/${name}/items/${at}`);
    await store.putAll(names, "x".repeat(700));
  }
  await store.logIn("ada");
  await store.put(
    CONFIG,
    JSON.stringify({ ...config, payment: { ...config.payment, timeout: "30s" } }),
  );
}

export async function takePictures(browser) {
  await ofTerminal(browser);
  const backup = { url: `file://${join(scratch, "archive")}`, verifySchedule: "" };
  const { members } = await up(2379, { backup });
  const [store] = members;
  await fill(store);
  const reader = await Reader.at(browser, store.origin, ["dark", 1400], {
    viewport: { width: 1400, height: 900 },
  });
  const take = async (name, text) => {
    await reader.see(text);
    await reader.miss("Loading…");
    await reader.page.mouse.move(0, 0);
    await reader.page.screenshot({ path: picture(name) });
  };
  await reader.open("keys?folder=shop/config/");
  await reader.logIn("root");
  await reader.see("workers/");
  await reader.open(linkTo(CONFIG));
  await reader.click("Diff");
  await reader.role("group", "Difference").waitFor();
  await take("key", "Changes in revision");
  for (const [page, text] of [
    ["members", "AllReady"],
    ["backup", "Restorable to"],
  ]) {
    await reader.open(page);
    await take(page, text);
  }
  await reader.page.close();
  await ofOverview(browser, members);
}

/** Fills the five minutes of the charts with a steady load, with one leader change. */
async function ofOverview(browser, members) {
  const [store] = members;
  await store.logIn("root");
  await underLoad(store, async () => {
    await pause(200_000);
    const states = await Promise.all(members.map((it) => it.status()));
    const leader = members[states.findIndex((it) => it.role === "leader")];
    const { member_id } = states.find((it) => it.role === "follower");
    await leader.logIn("root");
    await leader.call("maintenance/transfer-leadership", {
      targetID: String(BigInt(`0x${member_id}`)),
    });
    await pause(110_000);
  });
  // A browser on this machine would compete with the members, so it starts after the load. It is
  // shown the samples up to then.
  const samples = await (await fetch(`${store.origin}/console/samples`)).json();
  samples.points.pop();
  const viewport = { width: 1400, height: 900 };
  const reader = await Reader.at(browser, store.origin, ["dark", 1400], { viewport });
  await reader.page.route("**/samples*", (route) => route.fulfill({ json: samples }));
  await reader.open("overview");
  await reader.logIn("root");
  await reader.see("Requests per second");
  await reader.miss("Loading…");
  await reader.page.mouse.move(0, 0);
  await pause(1000);
  await reader.page.screenshot({ path: picture("overview") });
}
