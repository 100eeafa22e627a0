// Syntax colors and line numbers for the JSON and YAML that the member has formatted.
// Tokens become text nodes, and together they are exactly the input.

import type { ComponentChildren } from "preact";

type Token = [kind: "name" | "string" | "literal" | "", text: string];

const JSON_TOKEN = /("(?:[^"\\]|\\.)*"?)(:?)|([\w.+-]+)|[^"\w.+-]+/g;
const YAML_LINE = /^( *(?:- )*)(?:("(?:[^"\\]|\\.)*"|[^\s"']\S*?)(:(?: |$)))?(.*)$/s;
const YAML_LITERAL = /^(?:true|false|null|-?\d[\d.e+-]*)$/;

function jsonTokens(line: string): Token[] {
  return [...line.matchAll(JSON_TOKEN)].flatMap(([all, quoted, colon, literal]): Token[] =>
    colon
      ? [
          ["name", quoted],
          ["", colon],
        ]
      : [[quoted ? "string" : literal ? "literal" : "", all]],
  );
}

/** Returns a tokenizer for successive lines, which remembers whether it is in a block scalar. */
function yamlTokenizer(): (line: string) => Token[] {
  let blockIndent = Infinity;
  return (line) => {
    if (!line || line.search(/[^ ]|$/) > blockIndent) return [["string", line]];
    const [, indent, name = "", colon = "", value] = line.match(YAML_LINE)!;
    const isBlock = /^[|>][\d+-]*$/.test(value);
    blockIndent = isBlock ? indent.length - (name ? 0 : 2) : Infinity;
    const isPunctuation = isBlock || value === "{}" || value === "[]";
    return [
      ["", indent],
      ["name", name],
      ["", colon],
      [isPunctuation ? "" : YAML_LITERAL.test(value) ? "literal" : "string", value],
    ];
  };
}

export function highlighted(text: string, language: "JSON" | "YAML"): ComponentChildren {
  const tokens = language === "JSON" ? jsonTokens : yamlTokenizer();
  const lines = text.replace(/\n$/, "").split("\n");
  return lines.map((line) => (
    <span class="numbered">
      {tokens(line).map(([kind, part]) => (kind && part ? <span class={kind}>{part}</span> : part))}
      {"\n"}
    </span>
  ));
}
