// Checks and formats a draft that is meant to be JSON or YAML.

import { YAMLException, loadAll } from "js-yaml";

/** A longer draft is not checked, because that would delay every keystroke. */
const CHECKED_MAX = 256 << 10;
const JSON_START = /^\s*(\{|\[\s*(["{[\]\d-]|true|false|null|$))/;
const YAML_START = /^([ \t]*(#.*)?\n)*(---\s|- |[\w.-]+:(\s|$))/;
const JSON_TOKEN = /"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s"{}[\],:]+/g;

export type Language = "JSON" | "YAML";

/** Guesses from the key's extension, or else from the start of the text. */
export function languageOf(key: string, text: string): Language | undefined {
  if (key.endsWith(".json")) return "JSON";
  if (/\.ya?ml$/.test(key)) return "YAML";
  const start = text.slice(0, 2000);
  return JSON_START.test(start) ? "JSON" : YAML_START.test(start) ? "YAML" : undefined;
}

/** Returns why the text is not valid. */
export function syntaxProblem(language: Language, text: string): string | undefined {
  if (text.length > CHECKED_MAX || !text.trim()) return undefined;
  try {
    if (language === "JSON") JSON.parse(text);
    else loadAll(text);
  } catch (error) {
    if (!(error instanceof YAMLException)) return (error as Error).message;
    // The program that reads the value may define its own tags.
    if (/^unknown .*tag/.test(error.reason)) return undefined;
    return `${error.reason} (line ${(error.mark?.line ?? 0) + 1})`;
  }
}

/** Changes only the white space of valid JSON. Parsing it would round large numbers. */
export function formattedJson(text: string): string {
  JSON.parse(text);
  let depth = 0;
  const newLine = (change: number) => `\n${"  ".repeat(Math.min((depth += change), 100))}`;
  const tokens = text.match(JSON_TOKEN)!.map((token) => {
    if (token === "{" || token === "[") return token + newLine(1);
    if (token === "}" || token === "]") return newLine(-1) + token;
    if (token === ",") return token + newLine(0);
    return token === ":" ? ": " : token[0] === '"' ? token : token.replace(/\s/g, "");
  });
  return tokens.join("");
}
