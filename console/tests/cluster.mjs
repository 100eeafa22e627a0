// Real members as processes of this one, and a client for arranging things behind the page's back.

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, readdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";

export const program = process.env.QUORATE_BIN;
export const base64 = (bytes) => Buffer.from(bytes).toString("base64");

export const scratch = mkdtempSync(join(tmpdir(), "quorate-console-"));
const children = new Set();

/** Ends all that was started, however this process ends. */
export async function stopAll() {
  const running = [...children].filter((child) => child.exitCode === null && !child.signalCode);
  await Promise.all(running.map((child) => (child.kill(), once(child, "exit"))));
}
process.on("exit", () => {
  children.forEach((child) => child.kill());
  rmSync(scratch, { recursive: true, force: true, maxRetries: 20 });
});
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) {
  process.on(signal, () => stopAll().then(() => process.exit(1)));
}

function start(args) {
  const child = spawn(program, args, { stdio: "ignore", cwd: scratch });
  children.add(child);
  return child;
}

export async function until(what, holds) {
  for (const end = Date.now() + 60_000; Date.now() < end; await pause(50)) {
    const found = await Promise.resolve()
      .then(holds)
      .catch(() => false);
    if (found) return found;
  }
  throw new Error(`never: ${what}`);
}

export class Store {
  token = "";

  constructor(port, headers = {}) {
    this.origin = `http://localhost:${port}`;
    this.headers = headers;
  }

  async call(path, body = {}) {
    const headers = { ...this.headers, ...(this.token && { authorization: this.token }) };
    const response = await fetch(`${this.origin}/v3/${path}`, {
      method: "POST",
      body: JSON.stringify(body),
      headers,
    });
    const answer = await response.json();
    if (!response.ok) throw new Error(`${path}: ${answer.message}`);
    return answer;
  }

  /** Returns the revision. */
  async put(key, value, lease) {
    return (await this.call("kv/put", { key: base64(key), value: base64(value), lease })).header
      .revision;
  }

  async putAll(keys, value = "") {
    for (let at = 0; at < keys.length; at += 100) {
      const success = keys
        .slice(at, at + 100)
        .map((key) => ({ request_put: { key: base64(key), value: base64(value) } }));
      await this.call("kv/txn", { success });
    }
  }

  async get(key) {
    const [kv] = (await this.call("kv/range", { key: base64(key) })).kvs ?? [];
    return (
      kv && {
        ...kv,
        bytes: Buffer.from(kv.value ?? "", "base64"),
        text: Buffer.from(kv.value ?? "", "base64").toString(),
      }
    );
  }

  remove = (key, end = "") =>
    this.call("kv/deleterange", { key: base64(key), range_end: base64(end) });
  grant = async (TTL) => (await this.call("lease/grant", { TTL })).ID;
  status = async () => (await fetch(`${this.origin}/status`)).json();

  /** Takes a place in the queue of a lock; returns its key. */
  async claim(name, value = "") {
    const lease = await this.grant(600);
    const key = `${name}/${BigInt(lease).toString(16)}`;
    await this.put(key, value, lease);
    return key;
  }

  async addUser(name, role, ...permissions) {
    await this.call("auth/role/add", { name: role });
    for (const [permType, start, end] of permissions) {
      await this.call("auth/role/grant", {
        name: role,
        perm: { permType, key: base64(start), range_end: base64(end) },
      });
    }
    await this.call("auth/user/add", { name, password: `${name}'s word` });
    await this.call("auth/user/grant", { user: name, role });
  }

  async logIn(name) {
    this.token = "";
    this.token = (await this.call("auth/authenticate", { name, password: `${name}'s word` })).token;
  }
}

/** Writes and reads keys at a steady rate while `action` runs. */
export async function underLoad(store, action) {
  const [clients, periodMs] = [8, 16];
  let isOver = false;
  const client = async (id) => {
    const start = Date.now() + (id * periodMs) / clients;
    for (let at = 0; !isOver; at++) {
      await pause(Math.max(0, start + at * periodMs - Date.now()));
      const key = `shop/carts/${1000 * (id + 1) + (at % 200)}`;
      // A request may fail during a leader change.
      await store.put(key, JSON.stringify({ items: at })).catch(() => {});
      if (at % 2) await store.get(key).catch(() => {});
    }
  };
  const running = Promise.all(Array.from({ length: clients }, (_, id) => client(id)));
  try {
    await action();
  } finally {
    isOver = true;
    await running;
  }
}

/** Three members under `quorate up`, which plays their operator. */
export async function up(port, first = {}) {
  const manifest = join(scratch, `${port}.yaml`);
  const configure = (more) => {
    const tls = { peer: { mode: "Disabled" }, client: { mode: "Disabled" } };
    const config = {
      "bcrypt-cost": "4",
      "warning-unary-request-duration": "1ms",
      "election-timeout": "3000",
    };
    const spec = { replicas: 3, tls, config, ...first, ...more };
    writeFileSync(
      `${manifest}.new`,
      JSON.stringify({
        apiVersion: "quorate.dev/v1alpha1",
        kind: "KvCluster",
        metadata: { name: "example" },
        spec,
      }),
    );
    renameSync(`${manifest}.new`, manifest);
  };
  configure();
  const { pid } = start(["up", manifest, `--base-port=${port}`, `--data-dir=${port}`]);
  const members = [0, 10, 20].map((offset) => new Store(port + offset));
  const isReady = async (member) =>
    (await member.call("inspect/overview")).operator_status.includes("AllReady");
  for (const member of members) await until(`a cluster at port ${port}`, () => isReady(member));
  const pidOf = (slot) =>
    readdirSync(`/proc/${pid}/task`)
      .flatMap((task) => readFileSync(`/proc/${pid}/task/${task}/children`, "utf8").split(" "))
      .find(
        (child) =>
          child && readFileSync(`/proc/${child}/cmdline`, "utf8").includes(`slot-${slot}/`),
      );
  return { members, configure, pidOf };
}

/** One member that backs up to a directory, whose parent must exist. */
export async function withArchive(port, directory) {
  const [client, peer] = [port, port + 1].map((it) => `http://127.0.0.1:${it}`);
  const child = start([
    ...`node --name=solo --listen-client-urls=${client} --advertise-client-urls=${client} --listen-peer-urls=${peer}
    --initial-advertise-peer-urls=${peer} --initial-cluster=solo=${peer} --backup-interval=1s`.split(
      /\s+/,
    ),
    `--data-dir=${mkdtempSync(join(scratch, "solo-"))}`,
    `--backup-url=file://${directory}`,
  ]);
  const store = new Store(port);
  await until("a member with an archive", () => store.put("first", "1"));
  return { store, stop: () => (child.kill(), once(child, "exit")) };
}

/** Three members that want a certificate, with auth on; returns what a browser shows as `ada`. */
export async function withCertificates(port) {
  const run = (command, line) =>
    execFileSync(command, line.split(" "), { cwd: scratch, stdio: "pipe" });
  const issue = (name, more) =>
    run(
      "openssl",
      `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj /CN=${name} -keyout ${name}.key -out ${name}.crt${more}`,
    );
  issue("ca", "");
  for (const name of ["member", "ada"]) {
    issue(
      name,
      " -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:localhost",
    );
  }
  const peers = [0, 1, 2].map((slot) => `http://127.0.0.1:${port + 10 * slot + 1}`);
  peers.forEach((peer, slot) =>
    start(
      `node --name=m${slot} --data-dir=tls${slot} --listen-client-urls=https://127.0.0.1:${port + 10 * slot}
      --advertise-client-urls=https://localhost:${port + 10 * slot} --listen-peer-urls=${peer} --initial-advertise-peer-urls=${peer}
      --initial-cluster=${peers.map((url, at) => `m${at}=${url}`)} --election-timeout=3000
      --cert-file=member.crt --key-file=member.key --trusted-ca-file=ca.crt --client-cert-auth`.split(
        /\s+/,
      ),
    ),
  );
  const quorate = (line) =>
    run(
      program,
      `${line} --endpoints=localhost:${port} --cacert=ca.crt --cert=ada.crt --key=ada.key`,
    );
  await until("a cluster with TLS", () => quorate("put ada/note mine"));
  [
    "put other hidden",
    "user add root --no-password",
    "user grant-role root root",
    "user add ada --no-password",
    "role add own",
    "role grant-permission own readwrite ada/ --prefix",
    "user grant-role ada own",
    "auth enable",
  ].forEach(quorate);
  return {
    origin: `https://localhost:${port}`,
    certPath: join(scratch, "ada.crt"),
    keyPath: join(scratch, "ada.key"),
  };
}
