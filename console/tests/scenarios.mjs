// What people do with the console. Each scenario begins with a store without keys and a new browser,
// and ends with an audit of the page.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { LOOKS, linkTo } from "./browser.mjs";
import { Store, base64, program, scratch, underLoad, until, withArchive } from "./cluster.mjs";
import { pod } from "./kubernetes.mjs";

const numbered = (prefix, count) =>
  Array.from({ length: count }, (_, at) => prefix + String(at).padStart(5, "0"));

async function edit(reader, text) {
  await reader.click("Edit");
  await reader.fill(/^Value/, text);
}

/** Every way in which a script in the page might write key `a`; returns the statuses. */
const tryToWrite = (reader) =>
  Promise.all([
    ...["/console/v3", "/v3", "/v3beta"].flatMap((door) => [
      reader.fetch("POST", `${door}/kv/put`, { key: base64("a") }),
      reader.fetch("POST", `${door}/kv/deleterange`, { key: base64("a") }),
      reader.fetch("POST", `${door}/kv/txn`, {
        failure: [{ request_txn: { success: [{ request_put: { key: base64("a") } }] } }],
      }),
      reader.fetch("POST", `${door}/auth/user/add`, { name: "mallory", password: "x" }),
    ]),
    reader.fetch("PUT", "/key/a", { value: "" }),
    reader.fetch("DELETE", "/key/a"),
  ]);

/** Audits the open page in both themes and at both widths, which is faster than four runs. */
async function auditEveryLook(reader) {
  for (const [colorScheme, width] of LOOKS) {
    await reader.page.emulateMedia({ colorScheme });
    await reader.page.setViewportSize({ width, height: 800 });
    await reader.audit();
  }
}

/** A figure in the legend of a chart; NaN while there is none. */
const figure = async (reader, chart, at = 0) =>
  parseFloat(
    (await reader.role("region", chart).locator("b").nth(at).textContent()).replace(/[≤>,]/g, ""),
  );

const rolesOf = (cluster) =>
  Promise.all(cluster.members.map(async (it) => (await it.status()).role));

export const withoutUsers = {
  async "an empty store says so, and shows its first key when that comes"({ reader, store }) {
    await reader.open("keys");
    await reader.see("There are no keys");
    await reader.audit();
    await store.put("first", "1");
    await reader.row("first").waitFor();
  },

  async "the tree loads a folder when it is opened, with counts and sizes"({ reader, store }) {
    await store.putAll([...numbered("app/jobs/", 3), "app/name", "other/x"]);
    const asked = new Set();
    reader.page.on(
      "request",
      (it) => it.url().endsWith("children") && asked.add(atob(it.postDataJSON().prefix)),
    );
    await reader.open("keys");
    await reader.row("app/").getByText("4", { exact: true }).waitFor();
    assert.deepEqual([...asked], [""]);
    await reader.row("app/").click();
    await reader.row("jobs/").getByText("3", { exact: true }).waitFor();
    await reader.see(/4 keys, \d+\sB on disk/);
  },

  async "a long folder is loaded as it is scrolled, and few of its rows are in the page"({
    reader,
    store,
  }) {
    await store.putAll(numbered("k", 700));
    await reader.open("keys");
    await until("the last key", async () => {
      await reader.role("tree", "Keys").evaluate((list) => list.scrollBy(0, 1e6));
      return reader.row("k00699").isVisible();
    });
    assert((await reader.page.getByRole("treeitem").count()) < 60);
    await store.put("k00698a", "");
    await reader.row("k00698a").waitFor();
  },

  async "the tree follows what others create and delete"({ reader, store }) {
    await store.putAll(["a/1", "a/2"]);
    await reader.open("keys");
    await reader.row("a/").click();
    await reader.row("1").waitFor();
    await store.put("a/new", "");
    await store.remove("a/1");
    await reader.row("new").waitFor();
    await reader.row("1").waitFor({ state: "detached" });
  },

  async "an open key follows its changes, to its deletion"({ reader, store }) {
    await store.put("a", "before");
    await reader.open("keys");
    await reader.row("a").click();
    await reader.shows("before");
    await store.put("a", "after");
    await reader.shows("after");
    await store.remove("a");
    await reader.see("This key does not exist");
  },

  async "JSON is shown as JSON, YAML, text and hex"({ reader, store }) {
    await store.put("a", '{"port":8080,"hosts":["x"]}');
    await reader.open(linkTo("a"));
    await reader.shows('"port": 8080');
    for (const [view, part] of [
      ["YAML", "hosts: - x port: 8080"],
      ["Text", '{"port":8080,'],
      ["Hex", "7b 22 70 6f"],
    ]) {
      await reader.click(view);
      await reader.shows(part);
    }
  },

  async "an object of Kubernetes is shown as YAML, and its changes too"({ reader, store }) {
    await store.put("/registry/pods/shop/web", pod("web", "web:1"));
    const revision = await store.put("/registry/pods/shop/web", pod("web", "web:2"));
    await reader.open(linkTo("/registry/pods/shop/web"));
    await reader.shows(`resourceVersion: "${revision}"`);
    await reader.see("Kubernetes Pod");
    await reader.click("Diff");
    await reader.page.locator("ins", { hasText: "web:2" }).waitFor();
  },

  async "an encrypted object says why it stays bytes"({ reader, store }) {
    await store.put("a", Buffer.from("k8s:enc:aescbc:v1:key:\xff", "latin1"));
    await reader.open(linkTo("a"));
    await reader.see("the API server has encrypted this object");
    await reader.shows("6b 38 73");
  },

  async "a key is created, and never over one that exists"({ reader, store }) {
    await store.put("taken", "theirs");
    await reader.open("keys");
    await reader.click("New key");
    await reader.fill(/^Key/, "taken");
    await reader.fill(/^Value/, "grün");
    await reader.click("Save");
    await reader.see("Not saved");
    await reader.fill(/^Key/, "app/free");
    await reader.click("Overwrite");
    await reader.shows("grün");
    assert.equal((await store.get("taken")).text, "theirs");
  },

  async "an edit is saved, and its key keeps its lease"({ reader, store }) {
    const lease = await store.grant(600);
    await store.put("a", "old", lease);
    await reader.open(linkTo("a"));
    await edit(reader, "new");
    await reader.audit();
    await reader.click("Save");
    await reader.closed();
    await reader.shows("new");
    assert.equal((await store.get("a")).lease, lease);
    await reader.see("expires with");
  },

  async "of two people who edit one key, neither overwrites the other unseen"({
    reader,
    another,
    store,
  }) {
    await store.put("a", "common\nold");
    const other = await another();
    for (const [person, line] of [
      [reader, "ada"],
      [other, "bob"],
    ]) {
      await person.open(linkTo("a"));
      await edit(person, `common\n${line}`);
    }
    await reader.click("Save");
    await reader.closed();
    // The page behind his editor has learned of her change, which must not count as his having seen it.
    await other.page.locator(".detail > pre", { hasText: "ada" }).waitFor();
    await other.click("Save");
    await other.page.locator("del", { hasText: "ada" }).waitFor();
    await other.audit();
    await edit(reader, "common\nada again");
    await reader.click("Save");
    await reader.closed();
    await other.click("Overwrite");
    await other.page.locator("del", { hasText: "ada again" }).waitFor();
    assert.equal((await store.get("a")).text, "common\nada again");
    await other.click("Overwrite");
    await reader.shows("bob");
  },

  async "an edit of a key that was deleted meanwhile says so, and Escape does not lose it"({
    reader,
    store,
  }) {
    await store.put("a", "old");
    await reader.open(linkTo("a"));
    await edit(reader, "mine");
    await store.remove("a");
    await reader.press("Escape", "Escape", "Control+Enter");
    await reader.see("another client has deleted this key");
    assert.equal(await store.get("a"), undefined);
  },

  async "bytes are edited in hexadecimal, and line ends of Windows are kept"({ reader, store }) {
    await store.put("a", "x\r\n");
    await reader.open(linkTo("a"));
    await reader.click("Edit");
    assert.equal(await reader.field("in hexadecimal").inputValue(), "78 0d 0a");
    await reader.fill("in hexadecimal", "ff 0");
    await reader.click("Save");
    await reader.see("two hexadecimal digits");
    await reader.fill("in hexadecimal", "ff 00");
    await reader.click("Save");
    await reader.closed();
    assert.deepEqual((await store.get("a")).bytes, Buffer.of(255, 0));
  },

  async "a value of 1 MiB under a key of random bytes survives a round trip"({ reader, store }) {
    const [key, value] = [randomBytes(48), randomBytes(1 << 20)];
    await reader.open("keys");
    await reader.click("New key");
    await reader.fill(/^Key/, key.toString("hex").replace(/../g, "\\x$&"));
    await reader
      .field("Load from a file")
      .setInputFiles({ name: "value", mimeType: "application/octet-stream", buffer: value });
    await reader.see("Value in hexadecimal");
    await reader.click("Save");
    await reader.see("1.0 MiB · version 1");
    await reader.page.reload();
    await reader.click("Edit");
    await reader.click("Save");
    await reader.see("1.0 MiB · version 2");
    const [download] = await Promise.all([
      reader.page.waitForEvent("download"),
      reader.click("Download"),
    ]);
    assert(
      value.equals(readFileSync(await download.path())) &&
        value.equals((await store.get(key)).bytes),
      `key ${key.toString("hex")}`,
    );
  },

  async "a value that is too large is refused with the remedy"({ reader }) {
    await reader.open("keys");
    await reader.click("New key");
    await reader.fill(/^Key/, "a");
    await reader.field("Load from a file").setInputFiles({
      name: "value",
      mimeType: "text/plain",
      buffer: Buffer.alloc(1_700_000, "a line\n".padStart(500)),
    });
    await until(
      "the file is read",
      async () => (await reader.field(/^Value/).inputValue()).length > 0,
    );
    await reader.click("Save");
    await reader.see("--max-request-bytes");
    await reader.click("Cancel");
  },

  async "a key is deleted after a preview, and restored from its history"({ reader, store }) {
    await store.put("deleted", "precious");
    await reader.open(linkTo("deleted"));
    await reader.click("Delete");
    await reader.page.locator("del", { hasText: "precious" }).waitFor();
    await reader.click("Delete");
    await reader.see("This key does not exist");
    await reader.click("Restore this revision");
    await reader.page.getByRole("dialog").waitFor();
    await reader.click("Restore");
    await reader.shows("precious");
  },

  async "the history says when and by whom, and what each change did"({ reader, store }) {
    await store.put("a", "one\ntwo\nthree");
    await store.put("a", "one\n2\nthree");
    await reader.open(linkTo("a"));
    await reader.role("table", "Changes").getByText("127.0.0.1").first().waitFor();
    await reader.click("Diff");
    await reader.role("group", "Difference").waitFor();
    assert.deepEqual(await reader.page.locator("del, ins").allTextContents(), ["- two", "+ 2"]);
  },

  async "a restore does not overwrite a change that came after its preview"({ reader, store }) {
    await store.put("a", "1");
    await store.put("a", "2");
    await reader.open(linkTo("a"));
    await reader.click("Restore this revision");
    await reader.role("group", "What will change").waitFor();
    await store.put("a", "3");
    await reader.click("Restore");
    await reader.see("Another client changed the data");
    assert.equal((await store.get("a")).text, "3");
  },

  async "the point of compaction is shown, and a moment before it is refused"({ reader, store }) {
    const gone = await store.put("a", "1");
    await store.put("a", "2");
    await store.call("kv/compaction", { revision: await store.put("b", "") });
    await reader.open(linkTo("a"));
    await reader.see("Compacted at revision");
    await reader.open(`keys?rev=${gone}`);
    await reader.see("Choose a later time or revision");
  },

  async "the whole tree is shown at an earlier revision, where nothing can be changed"({
    reader,
    store,
  }) {
    const then = await store.put("old/key", "then");
    await store.remove("old/key");
    await store.put("new/key", "");
    await reader.open("keys");
    await reader.click("View earlier…");
    await reader.fill("How long ago", "last week");
    await reader.click("Show");
    await reader.see("is not a duration, a time or a revision");
    await reader.fill("How long ago", then);
    await reader.click("Show");
    await reader.row("old/").click();
    assert.equal(await reader.row("new/").count(), 0);
    await reader.row("key").click();
    await reader.shows("then");
    await reader.isNotOffered("Edit", "Delete", "New key");
    await reader.follow("Return to the latest revision");
    await reader.see("This key does not exist");
  },

  async "a moment can be given as a time"({ reader, store }) {
    await store.put("a", "then");
    const moment = Math.floor(Date.now() / 1000 + 1) * 1000;
    await until("the next second", () => Date.now() > moment + 50);
    await store.put("a", "now");
    await reader.open(linkTo("a"));
    await reader.shows("now");
    await reader.press("m");
    await reader.fill("How long ago", "2026-02-30");
    await reader.press("Enter");
    await reader.see("is not a duration, a time or a revision");
    await reader.fill("How long ago", `${new Date(moment).toISOString().slice(11, 19)} UTC`);
    await reader.press("Enter");
    await reader.shows("then");
    await reader.see("which was the latest at");
  },

  async "a link names a key at a revision"({ reader, another, store }) {
    const revision = await store.put("a b&c#", "linked");
    await reader.open(linkTo("a b&c#"));
    await reader.follow(`revision ${revision}`);
    await store.put("a b&c#", "later");
    const other = await another();
    await other.page.goto(reader.page.url());
    await other.shows("linked");
  },

  async "keys are found by prefix, by substring and by value"({ reader, store }) {
    await store.putAll(["a/red", "a/green", "b/red"]);
    await store.put("c", "dark red");
    await reader.open("keys");
    for (const [prefix, text, found] of [
      ["a/", "", "2 keys"],
      ["a/", "red", "1 key"],
      ["", "blue", "0 keys"],
      ["", "red", "2 keys"],
    ]) {
      await reader.fill("Prefix", prefix);
      await reader.fill("Contains", text);
      await reader.click("Search");
      await reader.see(`${found} found`);
    }
    await reader.field("Search values").check();
    await reader.click("Search");
    await reader.see("3 keys found");
    await reader.audit();
    await reader.click("Clear");
    await reader.row("a/").waitFor();
  },

  async "a search ends at a bound, can be stopped, and goes on where it was"({ reader, store }) {
    await store.putAll(numbered("k", 1200));
    await reader.open("keys");
    await reader.fill("Contains", "k");
    await reader.press("Enter");
    await reader.see("1,000 keys found, searched up to k00999");
    await reader.page.route("**/search", () => {}, { times: 1 });
    await Promise.all([reader.page.waitForRequest("**/search"), reader.click("Continue")]);
    await Promise.all([
      reader.page.waitForEvent("requestfailed", (it) => it.url().endsWith("search")),
      reader.click("Stop"),
    ]);
    await reader.click("Continue");
    await reader.see("1,200 keys found");
  },

  async "a folder is deleted after a preview and its typed name, unless it has changed"({
    reader,
    store,
  }) {
    await store.putAll([...numbered("a/", 12), "a", "a0"]);
    await reader.open("keys");
    await reader.row("a/").click();
    await reader.click("Delete prefix");
    await reader.see("and 4 more");
    await store.put("a/late", "");
    await reader.confirm("a/", "Delete all");
    await reader.see("Another client changed the data");
    await reader.click("Cancel");
    await reader.click("Delete prefix");
    await reader.see("Delete 13 keys");
    await reader.confirm("a/", "Delete all");
    await reader.row("a/").waitFor({ state: "detached" });
    assert.equal((await store.status()).keys, 2);
  },

  async "a prefix lists its keys, and is restored after its deletion"({ reader, store }) {
    await store.putAll(numbered("app/", 120), "old");
    await store.put("app/lock", "", await store.grant(600));
    await reader.open("keys?folder=app/");
    await reader.role("table", "Keys with this prefix").getByRole("link").nth(49).waitFor();
    await auditEveryLook(reader);
    await reader.click("Delete prefix");
    await reader.confirm("app/", "Delete all");
    await reader.see("0 keys,");
    const [kept, lost] = numbered("app/", 2);
    await store.put(kept, "new");
    await reader.click("Restore deleted keys");
    await reader.click("Restore");
    await reader.see("Restored 119 keys. Skipped: 1 existing, 1 with a lease.");
    assert.equal((await store.get(kept)).text, "new");
    assert.equal((await store.get(lost)).text, "old");
    assert.equal(await store.get("app/lock"), undefined);
  },

  async "a linked key is revealed among many siblings, which are not loaded"({ another, store }) {
    const keys = numbered("many/", 3000);
    await store.putAll(keys);
    const reader = await another(store.origin, { viewport: { width: 1400, height: 800 } });
    const requests = [];
    reader.page.on("request", (it) => it.url().endsWith("children") && requests.push(it));
    await reader.open(linkTo(keys[2500]));
    await reader.page.getByRole("treeitem", { selected: true }).getByText("2500").waitFor();
    assert(requests.length < 10, `${requests.length} requests`);
    await reader.row("Show more…").click();
    await reader.row(keys[200].slice(5)).waitFor();
    return reader;
  },

  async "the editor warns about broken JSON and YAML, and formats JSON"({ reader, store }) {
    await store.put("config", '{"id":9007199254740993,"a":[],"b":["x, y"]}');
    await reader.open(linkTo("config"));
    await reader.click("Edit");
    await reader.click("Format");
    const formatted = '{\n  "id": 9007199254740993,\n  "a": [],\n  "b": [\n    "x, y"\n  ]\n}';
    await until(
      "formatting",
      async () => (await reader.field(/^Value/).inputValue()) === formatted,
    );
    await reader.fill(/^Value/, "a: !custom 1\nb: [2]");
    await reader.role("button", "Save").waitFor();
    await reader.fill(/^Value/, "a: 1\n b: 2");
    await reader.see(/This is not valid YAML: .*line 2/);
    await reader.fill(/^Value/, '{"a": 1,}');
    await reader.see("This is not valid JSON");
    await auditEveryLook(reader);
    await reader.click("Save anyway");
    await reader.closed();
    assert.equal((await store.get("config")).text, '{"a": 1,}');
  },

  async "the editor asks before Cancel or Back discards a draft"({ reader, store }) {
    await store.put("note", "stored");
    await reader.open("leases");
    await reader.open(linkTo("note"));
    await reader.click("Edit");
    await reader.fill(/^Value/, "draft");
    await reader.click("Cancel");
    await reader.click("Keep editing");
    await reader.page.evaluate("history.back()");
    await reader.see("Your changes are not saved.");
    assert.equal(await reader.field(/^Value/).inputValue(), "draft");
    await auditEveryLook(reader);
    await reader.click("Discard");
    await reader.role("heading", "Leases").waitFor();
    assert.equal((await store.get("note")).text, "stored");
  },

  async "the charts open with the past already drawn, from small responses"({ reader, store }) {
    const samples = async () => await (await fetch(`${store.origin}/console/samples`)).json();
    await until("ten points", async () => (await samples()).points.length >= 10);
    await reader.open("overview");
    const line = reader.role("region", "Database size").locator(".line").last();
    assert((await line.getAttribute("d")).split("L").length > 10);
    const next = await reader.page.waitForResponse(/samples\?after=[1-9]/);
    assert((await next.body()).length < 2000);
  },

  async "a lease counts down, and goes when it expires"({ reader, store }) {
    await reader.open("leases");
    await reader.see("There are no leases");
    await store.put("short", "", await store.grant(8));
    const seconds = async () => parseInt(await reader.role("timer").textContent());
    const first = await seconds();
    await until("less remains", async () => (await seconds()) < first);
    await reader.see("There are no leases");
  },

  async "a lease is revoked after a preview of its keys"({ reader, store }) {
    await store.put("worker/7", "", await store.grant(600));
    await reader.open("leases");
    await reader.click("Revoke");
    await reader.role("link", "worker/7").waitFor();
    await reader.confirm("revoke", "Revoke");
    await reader.see("There are no leases");
    assert.equal(await store.get("worker/7"), undefined);
  },

  async "a lock shows who holds it and who waits, and can be released"({ reader, store }) {
    const keys = [
      await store.claim("deploy"),
      await store.claim("deploy"),
      await store.claim("deploy"),
    ];
    const holder = reader.page.getByRole("row").filter({ hasText: "holder" });
    await reader.open("locks");
    await reader.see("2 waiting");
    await holder.getByText(keys[0]).waitFor();
    await reader.click("Release");
    await reader.confirm("release", "Release");
    await holder.getByText(keys[1]).waitFor();
  },

  async "an election shows the value of its leader"({ reader, store }) {
    await store.claim("primary", "<b>10.0.0.7");
    await reader.open("locks");
    await reader.page
      .getByRole("row")
      .filter({ hasText: "holder" })
      .getByText("<b>10.0.0.7")
      .waitFor();
  },

  async "members are shown with their leader, their lag and the disk"({ reader }) {
    await reader.open("members");
    await reader.see("used of");
    await until(
      "all have caught up",
      async () => (await reader.page.getByText("none", { exact: true }).count()) === 3,
    );
    assert.equal(await reader.page.getByText("leader", { exact: true }).count(), 1);
  },

  async "a member that hangs is shown as lost and behind"({ reader, cluster }) {
    const roles = await Promise.all(cluster.members.map(async (it) => (await it.status()).role));
    const hanging = cluster.pidOf(roles.lastIndexOf("follower"));
    reader.origin = cluster.members[roles.indexOf("leader")].origin;
    await reader.open("members");
    process.kill(hanging, "SIGSTOP");
    try {
      await cluster.members[roles.indexOf("leader")].put("a", "");
      await reader.see(/^unreachable$/);
      await reader.see(/^\d+ entr(y|ies)$/);
    } finally {
      process.kill(hanging, "SIGCONT");
    }
    await reader.miss(/^unreachable$/);
  },

  async "what the operator does and awaits is shown"({ reader, cluster }) {
    await reader.open("members");
    await reader.see("AllReady");
    cluster.configure({ paused: true });
    await reader.see("Phase: Paused");
    await reader.role("table", "Conditions").getByText("spec.paused").first().waitFor();
    cluster.configure();
    await reader.see("Phase: Running");
  },

  async "slow requests are shown with their phases"({ reader, store }) {
    await store.put("heavy", "x".repeat(1 << 20));
    await reader.open("slow");
    await reader.page
      .getByRole("row")
      .filter({ hasText: "Put heavy" })
      .getByText(/quorum and apply [\d.]+\sms/)
      .first()
      .waitFor();
  },

  async "users and roles are made, joined and deleted"({ reader, store }) {
    const within = (table, name) =>
      reader.role("table", table).getByRole("row").filter({ hasText: name });
    const submit = async (verb) => (await reader.click(verb), reader.closed());
    await reader.open("users");
    await reader.click("Add a role");
    await reader.fill("Name", "writer");
    await submit("Add");
    await within("Roles", "writer").getByText("Add permission").click();
    await reader.fill("Key, or a prefix", "app/*");
    await reader.role("combobox").selectOption("read and write");
    await submit("Add");
    await reader.see("read and write app/*");
    await reader.click("Add a user");
    await reader.fill("Name", "eve");
    await submit("Add");
    await within("Users", "eve").getByText("Grant a role").click();
    await submit("Grant");
    await within("Users", "eve").getByText("writer").waitFor();
    await reader.audit();
    assert.deepEqual((await store.call("auth/user/get", { name: "eve" })).roles, ["writer"]);
    await within("Roles", "writer").getByText("Delete").click();
    await reader.see("Users with this role: eve");
    await reader.confirm("writer", "Delete");
    await reader.closed();
    await within("Users", "eve").getByText("Delete").click();
    await reader.confirm("eve", "Delete");
    await reader.see("No users");
  },

  async "the keyboard alone finds, opens, edits and saves a key"({ reader, store }) {
    await store.putAll(["a/1", "b/1", "b/2"], "old");
    await reader.open("keys");
    await reader.row("b/").waitFor();
    await reader.press("t", "End", "ArrowRight");
    await reader.row("2").waitFor();
    await reader.press("ArrowRight", "ArrowDown", "Enter");
    await reader.shows("old");
    await reader.press("e");
    await reader.page.getByRole("dialog").waitFor();
    await reader.press("Control+a", "n", "e", "w", "Control+Enter");
    await reader.closed();
    assert.equal((await store.get("b/2")).text, "new");
    await reader.press("5");
    await reader.see("This member");
    await reader.press("?");
    await reader.see("Go to a page");
    await reader.audit();
    await reader.press("Escape");
    await reader.closed();
  },

  async "the theme follows the system until another is chosen, and that is kept"({ reader, look }) {
    const isDark = () =>
      reader.page.evaluate(
        "parseInt(getComputedStyle(document.body).backgroundColor.slice(4)) < 128",
      );
    await reader.open("keys");
    assert.equal(await isDark(), look[0] === "dark");
    await reader.click("Switch between dark and light themes");
    await reader.page.reload();
    await reader.see("There are no keys");
    assert.equal(await isDark(), look[0] !== "dark");
  },

  async "a page that loses its member says so, and catches up afterwards"({ reader, store }) {
    await reader.page.route("**/watch", (route) => route.abort());
    await reader.open("keys");
    await reader.see("reconnecting");
    await store.put("missed", "");
    await reader.page.unroute("**/watch");
    await reader.row("missed").waitFor();
    await reader.miss("reconnecting");
  },

  async "markup, scripts and bytes that are no text are only ever shown"({ reader, store }) {
    const markup =
      '"><img src=x onerror=alert(1)><script>alert(2)</script><style>*{display:none}</style>';
    const keys = [
      markup,
      "javascript:alert(3)",
      "\u202egnp.exe\n\0",
      Buffer.of(0xc3, 0x28, 0xff),
      "__proto__/x",
      "x".repeat(50_000),
    ];
    const lease = await store.grant(600);
    for (const key of keys) await store.put(key, "</pre>", lease);
    await store.claim(markup);
    for (const key of keys) {
      await store.put(key, JSON.stringify({ [markup]: markup }), lease);
      await reader.open(linkTo(key));
      await reader.shows("onerror");
      await reader.click("Diff");
      await reader.see("- </pre>");
    }
    await reader.audit();
    for (const [page, part] of [
      ["keys", "\\xe2\\x80\\xaegnp.exe\\x0a\\x00"],
      ["keys", "\\xc3(\\xff"],
      ["leases", "onerror"],
      ["locks", "onerror"],
      ["slow", "onerror"],
      ["overview", "onerror"],
    ]) {
      await reader.open(page);
      await reader.see(part);
      assert.equal(
        await reader.page.locator("main :is(img, script, style, a:not([href^='#/']))").count(),
        0,
      );
      await reader.audit();
    }
  },

  async "a key that is 10,000 levels deep is found and shown"({ reader, store }) {
    await store.put(`${"d/".repeat(10_000)}end`, "bottom");
    await reader.open("keys");
    await reader.fill("Contains", "end");
    await reader.press("Enter");
    await reader.role("tree", "Results").getByRole("treeitem").click();
    await reader.shows("bottom");
    await reader.page.reload();
    await reader.shows("bottom");
    await reader.follow("Keys");
    await reader.row("d/").nth(10).waitFor();
  },

  async "a page of another origin can link to the console, and neither read, write nor frame it"({
    reader,
    another,
    store,
  }) {
    await store.put("a", "secret");
    const html = `<a href="${store.origin}/console/#/keys?key=a">look</a><iframe src="${store.origin}/console/#/keys?key=a"></iframe>`;
    const site = createServer((_, response) =>
      response.setHeader("content-type", "text/html").end(html),
    ).listen(0, "127.0.0.1");
    await once(site, "listening");
    try {
      const stranger = await another();
      await stranger.page.goto(`http://127.0.0.1:${site.address().port}`);
      const learned = await stranger.page.evaluate(async (origin) => {
        const body = JSON.stringify({ key: "YQ==", value: "" });
        const read = (path, init) =>
          fetch(origin + path, init).then(
            (it) => it.text(),
            () => "",
          );
        const posts = [
          "/console/v3/kv/range",
          "/console/v3/kv/put",
          "/v3/kv/put",
          "/v3/kv/deleterange",
        ].flatMap((path) =>
          ["cors", "no-cors"].map((mode) => read(path, { method: "POST", body, mode })),
        );
        const socket = new Promise((resolve) => {
          const opened = new WebSocket(`${origin.replace("http", "ws")}/console/v3/watch`);
          [opened.onopen, opened.onerror] = [() => resolve("a socket"), () => resolve("")];
        });
        return (
          await Promise.all([
            ...posts,
            socket,
            read("/key/a"),
            read("/children"),
            read("/key/a", { method: "DELETE" }),
          ])
        ).join("");
      }, store.origin);
      assert.deepEqual([learned, (await store.get("a")).text], ["", "secret"]);
      assert(!stranger.page.frames().some((frame) => frame.url().startsWith(store.origin)));
      await stranger.follow("look");
      await stranger.shows("secret");
    } finally {
      site.close().closeAllConnections();
    }
    await reader.open("keys");
    await reader.row("a").waitFor();
  },

  async "a read-only console offers no change, and its page can make none"({
    reader,
    store,
    cluster,
  }) {
    const revision = await store.put("a", "1", await store.grant(600));
    cluster.configure({ console: "ReadOnly" });
    await until(
      "it is read-only",
      async () =>
        (await fetch(`${store.origin}/console/v3/auth/disable`, { method: "POST" })).status === 403,
    );
    for (const [page, part] of [
      ["leases", "TTL"],
      ["users", "No users"],
      [linkTo("a"), "written at"],
    ]) {
      await reader.open(page);
      await reader.page.getByText(part).first().waitFor({ state: "attached" });
      await reader.isNotOffered(
        "Edit",
        "Delete",
        "New key",
        "Restore this revision",
        "Revoke",
        "Add a user",
        "Enable",
      );
    }
    await reader.see("read-only");
    assert.deepEqual(new Set(await tryToWrite(reader)), new Set([403]));
    assert.equal((await store.get("a")).mod_revision, revision);
    await reader.audit();

    cluster.configure({ console: "Disabled" });
    const status = async () =>
      (
        await fetch(`${store.origin}/console/v3/kv/range`, {
          method: "POST",
          body: '{"key":"YQ=="}',
        })
      ).status;
    await until("it is off", async () => (await status()) === 404);
    assert.equal((await fetch(`${store.origin}/console/`)).status, 404);
    cluster.configure();
    await until(
      "it is on",
      async () =>
        (
          await fetch(`${store.origin}/console/v3/kv/put`, {
            method: "POST",
            body: '{"key":"YQ=="}',
          })
        ).ok,
    );
  },

  async "the console opens on an overview, whose charts follow a load"({ reader, store }) {
    await underLoad(store, async () => {
      await reader.page.goto(`${store.origin}/console/`);
      await reader.see("All 3 members serve");
      await reader.role("banner").getByText("example", { exact: true }).waitFor();
      await reader.role("region", "Recent changes").getByText("shop/carts/").first().waitFor();
      for (const [chart, at] of [
        ["Requests per second", 0],
        ["Requests per second", 1],
        ["Latency, 99th percentile", 0],
        ["Revisions per second", 0],
        ["Database size", 0],
      ])
        await until(`a figure for ${chart}`, async () => (await figure(reader, chart, at)) > 0);
      await auditEveryLook(reader);
    });
    await store.put("last", "");
    await store.remove("last");
    const latest = reader.role("region", "Recent changes").getByRole("listitem").first();
    await latest.filter({ hasText: /^lastdeleted by 127.*\d:\d\d (UTC|[+-]\d)/ }).waitFor();
  },

  async "the overview follows a leader change"({ reader, cluster }) {
    const roles = await rolesOf(cluster);
    const [old, follower] = [roles.indexOf("leader"), roles.indexOf("follower")];
    const member = (text) =>
      reader.role("region", "Members").getByRole("listitem").filter({ hasText: text });
    reader.origin = cluster.members[follower].origin;
    await reader.open("overview");
    await member("leader").getByText(`example-${old}`).waitFor();
    const before = await until("a first sample", () => figure(reader, "Leader changes"));
    const hanging = cluster.pidOf(old);
    process.kill(hanging, "SIGSTOP");
    try {
      await member("unreachable").getByText(`example-${old}`).waitFor();
      await auditEveryLook(reader);
      await member("leader")
        .filter({ hasNotText: `example-${old}` })
        .waitFor();
      await reader.role("link", "Degraded").waitFor();
      await until(
        "the change is counted",
        async () => (await figure(reader, "Leader changes")) > before,
      );
      await reader.page.locator(".plot .event").first().waitFor({ state: "attached" });
    } finally {
      process.kill(hanging, "SIGCONT");
    }
    await reader.role("link", "Healthy").waitFor();
  },

  async "the members page saves a backup and transfers leadership"({ reader, cluster }) {
    const leader =
      cluster.members[
        await until("one leader", async () => {
          const roles = await rolesOf(cluster);
          return (
            roles.filter((it) => it === "leader").length === 1 && String(roles.indexOf("leader"))
          );
        })
      ];
    reader.origin = leader.origin;
    await reader.open("members");
    await reader.click("Download a backup");
    const [download] = await Promise.all([
      reader.page.waitForEvent("download"),
      reader.click("Download"),
    ]);
    execFileSync(program, ["snapshot", "status", await download.path()]);
    await reader.closed();
    await reader.click("Make leader");
    await reader.click("Transfer leadership");
    await reader.closed();
    assert.equal((await leader.status()).role, "follower");
  },

  async "the backup page shows the restorable window, and its command restores"({ reader, store }) {
    await reader.open("backup");
    await reader.see("Continuous backup is off");
    const cwd = mkdtempSync(join(scratch, "backup-"));
    const directory = join(cwd, "it's<b>archive");
    const solo = await withArchive(Number(new URL(store.origin).port) + 200, directory);
    try {
      const revision = await solo.store.put("last", "2");
      await solo.store.call("backup/wait");
      await reader.page.goto("about:blank");
      reader.origin = solo.store.origin;
      await reader.open("overview");
      const summary = reader.role("region", "Backup");
      await summary.getByText(/Restorable from .+ to /).waitFor();
      await reader.audit();
      await summary.getByRole("link").click();
      await reader.see(`file://${directory}`);
      await reader.page
        .locator("dt:text('Restorable to') + dd", { hasText: `revision ${revision}` })
        .waitFor();
      const command = await reader.role("group", "Restore command").textContent();
      const script = `quorate() { "$QUORATE_BIN" "$@"; }; ${command}`;
      execFileSync("sh", ["-c", script], { cwd, env: { QUORATE_BIN: program }, stdio: "pipe" });
      await reader.audit();
    } finally {
      await solo.stop();
    }
  },

  async "a value has colors and can be copied, and a time has its zone"({ another, store }) {
    const reader = await another(store.origin, {
      timezoneId: "Asia/Kolkata",
      permissions: ["clipboard-read", "clipboard-write"],
    });
    await store.put("a", '{"port":8080}');
    await reader.open(linkTo("a"));
    await reader.page.locator("pre .literal", { hasText: "8080" }).waitFor();
    await reader.see(/:\d\d \+05:30$/);
    await reader.click("Text");
    await reader.click("Copy value");
    await reader.see("Copied");
    assert.equal(await reader.page.evaluate("navigator.clipboard.readText()"), '{"port":8080}');
    return reader;
  },
};

/** With auth on: `root`, `viewer`, who reads all, and `ada`, who reads app/ and writes app/ada/. */
export const withUsers = {
  async "nothing is shown before the login, nor after the logout"({ reader, store }) {
    await store.put("a", "secret");
    await reader.open(linkTo("a"));
    await reader.logIn("root", "wrong");
    await reader.see("Authentication failed");
    await reader.audit();
    await reader.logIn("root");
    await reader.shows("secret");
    await reader.click("Log out");
    await reader.page.getByRole("dialog", { name: "Log in" }).waitFor();
    await reader.miss("secret");
  },

  async "a user sees what it may read, and is offered what it may write"({ reader, store }) {
    await store.putAll(["app/ada/own", "app/shared", "hidden/x"], "v");
    await reader.open("keys");
    await reader.logIn("ada");
    await reader.row("app/").waitFor();
    assert.equal(
      (await reader.row("hidden/").count()) + (await reader.role("link", "Slow log").count()),
      0,
    );
    await reader.open(linkTo("app/shared"));
    await reader.shows("v");
    await reader.isNotOffered("Edit", "Delete");
    await reader.open(linkTo("app/ada/own"));
    await edit(reader, "hers");
    await reader.click("Save");
    await reader.role("table", "Changes").getByText("ada (127.0.0.1)").first().waitFor();
    await reader.follow("Users");
    await reader.see("app/ada/*");
    await reader.isNotOffered("Add a user");
  },

  async "a user who only reads cannot write by any request"({ reader, store }) {
    const revision = await store.put("a", "1");
    await reader.open(linkTo("a"));
    await reader.logIn("viewer");
    await reader.shows("1");
    await reader.isNotOffered("Edit", "Delete", "New key");
    assert.deepEqual(new Set(await tryToWrite(reader)), new Set([403]));
    assert.equal((await store.get("a")).mod_revision, revision);
  },

  async "an edit outlives the end of its token"({ reader, store }) {
    await store.put("app/ada/a", "old");
    await reader.open(linkTo("app/ada/a"));
    await reader.logIn("ada");
    await edit(reader, "long work");
    await store.call("auth/user/changepw", { name: "ada", password: "ada's word" });
    await reader.press("Control+Enter");
    const login = reader.page.getByRole("dialog", { name: "Log in" });
    await login.getByLabel("Password").fill("ada's word");
    await reader.press("Enter");
    await login.waitFor({ state: "detached" });
    await reader.click("Save");
    await reader.shows("long work");
  },

  async "the overview lists only changes that the user may read"({ reader, store }) {
    await store.putAll(["app/shared", "hidden/together"]);
    for (const key of numbered("hidden/", 10)) await store.put(key, "");
    await reader.open("overview");
    await reader.logIn("ada");
    const recent = reader.role("region", "Recent changes");
    await recent.getByText("app/shared").first().waitFor();
    assert.doesNotMatch(await recent.textContent(), /hidden/);
    assert.doesNotMatch(await recent.getByRole("listitem").first().textContent(), /more/);
    await reader.follow("Members");
    await reader.see("used of");
    await reader.isNotOffered("Download a backup", "Make leader");
    assert.equal(await reader.role("link", "Backup").count(), 0);
    await reader.open("backup");
    await reader.see("Only users with the root role");
  },

  async "root sees each keyspace with its limits, and reaches its keys"({ reader, store }) {
    const settings = { clients: ["<b>tenant"], quota_bytes: 2048, requests_per_second: 5 };
    const { generation } = await until("the feature level allows keyspaces", () =>
      store.call("keyspace/set", { name: "shop", settings: { ...settings, suspended: true } }),
    );
    try {
      await store.put("keyspaces/shop/order", "paid");
      await reader.open("keyspaces");
      await reader.logIn("root");
      for (const text of ["suspended", "of 2.0", "5 requests/s", "<b>tenant"]) {
        await reader.see(text);
      }
      await auditEveryLook(reader);
      await reader.follow("shop");
      await reader.see("1 key,");
    } finally {
      await store.call("keyspace/remove", { name: "shop", generation, delete_keys: true });
    }
  },

  async "the load page names the heaviest client, and hides it from other users"({
    reader,
    store,
    another,
  }) {
    const ada = new Store(new URL(store.origin).port);
    await ada.logIn("ada");
    const markup = "<img src=x onerror=alert(1)>/";
    let isOver = false;
    const flood = until("the end of the scenario", async () => {
      await ada.put("app/ada/large", "x".repeat(100_000));
      await store.put(`${markup}a`, "");
      return isOver;
    });
    const first = (who, table) => who.role("table", table).locator("tbody tr").first();
    try {
      await reader.open("load");
      await reader.logIn("root");
      await first(reader, "Clients")
        .filter({ hasText: /ada.*127\.0\.0\.1.*writes/ })
        .waitFor();
      await reader.click("Bytes");
      await first(reader, "Key prefixes").getByText("app/ada/").waitFor();
      await reader.see(markup);
      assert.equal(await reader.page.locator("main img").count(), 0);
      await reader.audit();

      const viewer = await another();
      await viewer.open("load");
      await viewer.logIn("viewer");
      await first(viewer, "Clients").getByText("viewer").waitFor();
      const users = await viewer.page.locator("td[data-name=User]").allTextContents();
      assert.deepEqual(new Set(users.map((it) => it.trim())), new Set(["viewer"]));
    } finally {
      isOver = true;
      await flood;
    }
  },

  async "a tenant is told why it is denied, and is not green at its limits"({ reader, store }) {
    const limits = { full: { quota_bytes: 2048 }, slow: { requests_per_second: 1 } };
    const tenants = [];
    for (const [name, limit] of Object.entries(limits)) {
      await store.call("auth/user/add", { name, password: `${name}'s word` });
      const request = { name, settings: { clients: [name], ...limit } };
      const { generation } = await until("keyspaces", () => store.call("keyspace/set", request));
      // The removal of a keyspace closes its connections, so root must not reuse one.
      const client = new Store(new URL(store.origin).port, { connection: "close" });
      await client.logIn(name);
      tenants.push({ name, generation, client });
    }
    try {
      await reader.open("keyspaces");
      await reader.logIn("full");
      await reader.see("it is the client of a keyspace");
      await auditEveryLook(reader);
      await reader.logIn("root");
      await reader.see("of 2.0");
      await tenants[0].client.put("a", "x".repeat(1000));
      await assert.rejects(tenants[0].client.put("b", "x".repeat(1500)), /space exceeded/);
      await reader.page.locator(".badge.bad", { hasText: "full" }).waitFor();
      await reader.page.locator("meter.is-limited").waitFor();
      await Promise.allSettled([1, 2, 3].map(() => tenants[1].client.get("a")));
      await reader.see("throttled");
    } finally {
      for (const { name, generation } of tenants) {
        await store.call("keyspace/remove", { name, generation, delete_keys: true });
        await store.call("auth/user/delete", { name });
      }
    }
  },

  async "without a quorum, the login shows the members"({ reader, cluster }) {
    const others = [1, 2].map(cluster.pidOf);
    await reader.open("overview");
    await reader.role("button", "Log in").waitFor();
    others.forEach((pid) => process.kill(pid, "SIGSTOP"));
    try {
      await reader.see("A login needs a leader.");
      await reader.role("region", "Members").getByText("example-2").waitFor();
      await auditEveryLook(reader);
    } finally {
      others.forEach((pid) => process.kill(pid, "SIGCONT"));
    }
    await reader.miss("A login needs a leader.");
  },

  async "a certificate is a login"({ another, certificate }) {
    const ada = await another(certificate.origin, {
      ignoreHTTPSErrors: true,
      clientCertificates: [certificate],
    });
    await ada.open("keys");
    await ada.row("ada/").click();
    assert.equal(await ada.row("other").count(), 0);
    await ada.row("note").click();
    await ada.shows("mine");
    assert.equal(await ada.page.locator(".user").textContent(), "ada");
    await ada.role("button", "Edit").waitFor();
    return ada;
  },
};
