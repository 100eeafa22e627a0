// The pictures of docs/pictures, from a real cluster at the usual ports.

import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { Reader, linkTo } from "./browser.mjs";
import { program, scratch, underLoad, until, up } from "./cluster.mjs";
import { pod } from "./kubernetes.mjs";

const inRepository = (path) => fileURLToPath(new URL(`../../${path}`, import.meta.url));
const picture = (name) => inRepository(`docs/pictures/${name}.png`);
const CONFIG = "shop/config/checkout";

async function ofTerminal(browser) {
  const manifest = "deploy/examples/kvcluster.yaml";
  const said = execFileSync(program, ["up", inRepository(manifest), "--once"], {
    cwd: scratch,
    encoding: "utf8",
  });
  const table = said.slice(said.lastIndexOf("example  Running"), said.lastIndexOf("converged;"));
  const page = await browser.newPage({ viewport: { width: 1100, height: 600 } });
  await page.setContent(
    '<pre style="margin:0;padding:20px;width:fit-content;background:#14181d;color:#e3e8ed;font:14px/1.4 monospace;white-space:pre-wrap"></pre>',
  );
  await page
    .locator("pre")
    .evaluate(
      (pre, text) => (pre.textContent = text),
      `$ quorate up ${manifest}\n${table.trimEnd()}`,
    );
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
  for (const name of ["deploy", "deploy", "deploy", "shop/primary"]) await store.claim(name);
  await store.logIn("ada");
  await store.put(
    CONFIG,
    JSON.stringify({ ...config, payment: { ...config.payment, timeout: "30s" } }),
  );
}

export async function takePictures(browser) {
  await ofTerminal(browser);
  const { members } = await up(2379);
  const [store] = members;
  await fill(store);
  for (const [look, suffix] of [
    [["dark", 1400], ""],
    [["light", 400], "-phone"],
  ]) {
    const reader = await Reader.at(browser, store.origin, look, {
      viewport: { width: look[1], height: suffix ? 800 : 900 },
    });
    const take = async (name, text) => {
      await reader.see(text);
      await reader.miss("Loading…");
      await reader.page.mouse.move(0, 0);
      await reader.page.screenshot({ path: picture(name + suffix) });
    };
    await reader.open("keys?folder=shop/config/");
    await take("login", "Password");
    await reader.logIn("root");
    await take("tree", "workers/");
    await reader.open(linkTo(CONFIG));
    await reader.click("Diff");
    await reader.role("group", "Difference").waitFor();
    await take("key", "Changes in revision");
    await reader.open(linkTo("/registry/pods/shop/web-0"));
    await take("kubernetes", "created");
    for (const [page, text] of [
      ["leases", "shop/workers/2"],
      ["locks", "in queue"],
      ["members", "AllReady"],
      ["users", "read and write"],
      ["slow", "quorum and apply"],
    ]) {
      await reader.open(page);
      await take(page, text);
    }
    await reader.open(linkTo("shop/config/search"));
    await reader.click("Edit");
    await reader.fill(/^Value/, "engine: fast\nfuzzy: true");
    await store.put("shop/config/search", "engine: exact\nfuzzy: true");
    await reader.click("Save");
    await take("conflict", "Not saved");
    await reader.page.close();
  }
  await ofOverview(browser, members);
}

/** Records about a minute of load, with a leader change in the middle. */
async function ofOverview(browser, members) {
  const [store] = members;
  await store.logIn("root");
  const readers = { overview: ["dark", 1400], "overview-phone": ["light", 400] };
  for (const [name, look] of Object.entries(readers)) {
    const viewport = { width: look[1], height: look[1] > 400 ? 900 : 800 };
    readers[name] = await Reader.at(browser, store.origin, look, { viewport });
    await readers[name].open("overview");
    await readers[name].logIn("root");
    await readers[name].page.mouse.move(0, 0);
  }
  const began = Date.now();
  const recorded = (seconds) => until("enough samples", () => Date.now() > began + seconds * 1000);
  await underLoad(store, async () => {
    await recorded(30);
    const states = await Promise.all(members.map((it) => it.status()));
    const leader = members[states.findIndex((it) => it.role === "leader")];
    const { member_id } = states.find((it) => it.role === "follower");
    await leader.logIn("root");
    await leader.call("maintenance/transfer-leadership", {
      targetID: String(BigInt(`0x${member_id}`)),
    });
    await recorded(54);
    for (const [name, reader] of Object.entries(readers))
      await reader.page.screenshot({ path: picture(name) });
  });
}
