// Checks the dashboards against the types in Grafana's schema package, with the TypeScript compiler.

import { execFileSync } from "node:child_process";
import { readFileSync, readdirSync, writeFileSync } from "node:fs";

const FOLDER = "../../deploy/dashboards";
const GENERATED = "node_modules/dashboards.ts";
/** @type {(type: string, name: string) => string} */
const panelModule = (type, name) =>
  `import type * as ${type} from "@grafana/schema/dist/esm/raw/composable/${type}/panelcfg/x/${name}PanelCfg_types.gen";`;

const lines = [
  'import type * as schema from "@grafana/schema";',
  panelModule("stat", "Stat"),
  panelModule("table", "Table"),
  panelModule("timeseries", "TimeSeries"),
  // JSON has the values of enums as strings. Grafana fills in the fields that are left out.
  "type Json<T> = T extends string ? `${T}` : T extends object ? { [K in keyof T]?: Json<T[K]> } : T;",
];
/** @type {Record<string, string>} */
const CUSTOM = {
  stat: "undefined",
  table: "table.FieldConfig",
  timeseries: "timeseries.FieldConfig",
};
/** @type {(type: string, value: unknown) => number} */
const check = (type, value) => lines.push(`(${JSON.stringify(value)}) satisfies Json<${type}>;`);
/** @type {(object: object, ...names: string[]) => object} */
const without = (object, ...names) =>
  Object.fromEntries(Object.entries(object).filter(([name]) => !names.includes(name)));

const files = readdirSync(FOLDER).filter((name) => name.endsWith(".json"));
for (const file of files) {
  const { panels, templating, annotations, ...dashboard } = JSON.parse(
    readFileSync(`${FOLDER}/${file}`, "utf8"),
  );
  check("schema.Dashboard", dashboard);
  // The Prometheus data source adds fields that the package does not describe.
  for (const it of templating.list) check("schema.VariableModel", without(it, "definition"));
  for (const it of annotations.list)
    check("schema.AnnotationQuery", without(it, "expr", "step", "titleFormat"));
  for (const panel of panels.flatMap((/** @type {{ panels?: object[] }} */ it) => [
    it,
    ...(it.panels ?? []),
  ])) {
    if (panel.type === "row") {
      check("schema.RowPanel", { ...panel, panels: [] });
    } else {
      check("schema.Panel", panel);
      check(`${panel.type}.Options`, panel.options);
      check(CUSTOM[panel.type], panel.fieldConfig.defaults.custom);
    }
  }
}
writeFileSync(GENERATED, lines.join("\n"));
const flags = "--noEmit --strict --skipLibCheck --module preserve --types null".split(" ");
execFileSync("tsc", [...flags, GENERATED], { stdio: "inherit" });
console.log(`chart: ${files.length} dashboards match Grafana's schema`);
