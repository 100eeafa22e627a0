// Runs the scenarios: node run.mjs [PART OF A NAME] [--all] [--pictures]

import { join } from "node:path";
import { tmpdir } from "node:os";
import { LOOKS, Reader, launch } from "./browser.mjs";
import { stopAll, up, withCertificates } from "./cluster.mjs";
import { takePictures } from "./pictures.mjs";
import { withUsers, withoutUsers } from "./scenarios.mjs";

const PORT = 25_790;
const args = process.argv.slice(2);
const only = args.find((arg) => !arg.startsWith("--")) ?? "";
const browser = await launch();
const counts = { scenarios: 0, runs: 0, failed: 0 };

async function run(scenarios, world) {
  const [store] = world.cluster.members;
  for (const [at, [name, scenario]] of Object.entries(scenarios).entries()) {
    if (!name.includes(only)) continue;
    counts.scenarios++;
    for (const look of only || args.includes("--all") ? LOOKS : [LOOKS[at % LOOKS.length]]) {
      for (const { ID } of (await store.call("lease/leases")).leases ?? [])
        await store.call("lease/revoke", { ID }).catch(() => {});
      await store.remove("\0", "\0");
      const another = (origin = store.origin, options) => Reader.at(browser, origin, look, options);
      const [reader, began] = [await another(), Date.now()];
      try {
        await ((await scenario({ ...world, store, reader, another, look })) ?? reader).audit();
        console.log(`ok      ${name} (${look.join(", ")}) ${Date.now() - began} ms`);
      } catch (error) {
        const picture = join(tmpdir(), `quorate-console-failure-${++counts.failed}.png`);
        await reader.page.screenshot({ path: picture });
        console.log(
          `FAILED  ${name} (${look.join(", ")})\n${error.stack}\n${reader.faults.join("\n")}`,
        );
        console.log(`see ${picture}; again: cargo xtask console test "${name}"`);
        world.cluster.configure();
      }
      counts.runs++;
      await Promise.all(browser.contexts().map((context) => context.close()));
    }
  }
}

try {
  if (args.includes("--pictures")) {
    await takePictures(browser);
  } else {
    const cluster = await up(PORT);
    await run(withoutUsers, { cluster });
    const [store] = cluster.members;
    await store.addUser("root", "root");
    await store.addUser("viewer", "viewers", ["READ", "\0", "\0"]);
    await store.addUser("ada", "team", ["READ", "app/", "app0"], ["WRITE", "app/ada/", "app/ada0"]);
    await store.call("auth/enable");
    await store.logIn("root");
    await run(withUsers, { cluster, certificate: await withCertificates(PORT + 100) });
    console.log(
      `console: ${counts.scenarios} scenarios, ${counts.runs} runs, ${counts.failed} failed`,
    );
    process.exitCode = counts.failed || !counts.runs ? 1 : 0;
  }
} finally {
  await browser.close();
  await stopAll();
}
