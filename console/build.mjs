// Makes node/console of src. With --check it writes nothing, and fails if that would change a file.

import { build } from "esbuild";
import { readFile, writeFile } from "node:fs/promises";
import { gzipSync } from "node:zlib";

const COMPRESSED_BYTES_MAX = 64_000;

// Preact can set markup. We never ask it to, and so the bundle need not be able to.
const withoutMarkup = {
  name: "without-markup",
  setup: (bundler) =>
    bundler.onLoad({ filter: /node_modules.preact/ }, async ({ path }) => ({
      contents: (await readFile(path, "utf8")).replace(/\.innerHTML\b/g, ".textContent"),
    })),
};

const { outputFiles } = await build({
  entryPoints: ["src/app.tsx", "src/app.css", "src/index.html", "src/icon.svg"],
  loader: { ".html": "copy", ".svg": "copy" },
  outdir: "../node/console",
  bundle: true,
  minify: true,
  target: "es2023",
  banner: {
    js: "/* Made by `cargo xtask console`. Contains Preact and js-yaml: see their licenses. */",
  },
  plugins: [withoutMarkup],
  write: false,
});
for (const name of ["preact", "js-yaml"]) {
  const contents = await readFile(`node_modules/${name}/LICENSE`);
  outputFiles.push({ path: `../node/console/${name}-license.txt`, contents });
}

let compressed = 0;
for (const { path, contents } of outputFiles) {
  compressed += gzipSync(contents).length;
  if (
    /\.(inner|outer)HTML|insertAdjacentHTML|document\.write/.test(Buffer.from(contents).toString())
  ) {
    throw new Error(`${path} can turn text into markup`);
  }
  if ((await readFile(path).catch(() => Buffer.of())).equals(contents)) continue;
  if (process.argv.includes("--check")) {
    throw new Error(`${path} is out of date: run \`cargo xtask console\``);
  }
  await writeFile(path, contents);
}
console.log(`console: ${compressed} bytes compressed, of ${COMPRESSED_BYTES_MAX} allowed`);
if (compressed > COMPRESSED_BYTES_MAX) process.exit(1);
