// Somebody at a browser, and what must hold of every page whatever they do.

import axe from "axe-core";
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { chromium } from "playwright-core";

export const LOOKS = [
  ["dark", 1400],
  ["light", 400],
  ["light", 1400],
  ["dark", 400],
];

export const launch = () =>
  chromium.launch({
    executablePath: execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim(),
  });

export const linkTo = (key) =>
  `keys?key=${[...Buffer.from(key)].map((byte) => `%${byte.toString(16).padStart(2, "0")}`).join("")}`;

export class Reader {
  faults = [];

  static async at(browser, origin, [colorScheme, width], options = {}) {
    const context = await browser.newContext({
      colorScheme,
      viewport: { width, height: 800 },
      ...options,
    });
    context.setDefaultTimeout(20_000);
    return new Reader(await context.newPage(), origin);
  }

  constructor(page, origin) {
    Object.assign(this, { page, origin });
    page.on(
      "request",
      (it) =>
        new URL(it.url()).origin === this.origin || this.faults.push(`a request to ${it.url()}`),
    );
    page.on("pageerror", (error) => this.faults.push(error.stack));
    page.on(
      "dialog",
      (dialog) => (this.faults.push(`a script ran: ${dialog.message()}`), dialog.dismiss()),
    );
    page.on(
      "console",
      (it) => /Content Security Policy|Trusted/.test(it.text()) && this.faults.push(it.text()),
    );
  }

  /** An open dialog is all that can be reached. */
  role = (role, name) =>
    this.page
      .locator("dialog, body:not(:has(dialog))")
      .getByRole(role, { name, exact: true })
      .first();
  text = (text) => this.page.getByText(text).filter({ visible: true }).first();
  open = (route) => this.page.goto(`${this.origin}/console/#/${route}`);
  see = (text) => this.text(text).waitFor();
  miss = (text) => this.text(text).waitFor({ state: "detached" });
  click = (name) => this.role("button", name).click();
  follow = (name) => this.role("link", name).click();
  field = (label) => this.page.locator("dialog, body:not(:has(dialog))").getByLabel(label).first();
  fill = (label, text) => this.field(label).fill(text);
  row = (name) =>
    this.page
      .getByRole("treeitem")
      .filter({ has: this.page.getByText(name, { exact: true }).and(this.page.locator(".key")) });
  shows = (text) => this.role("group", "Value").getByText(text).first().waitFor();
  closed = () => this.page.locator("dialog").waitFor({ state: "detached" });

  async press(...keys) {
    for (const key of keys) await this.page.keyboard.press(key);
  }

  async isNotOffered(...names) {
    for (const name of names)
      assert.equal(await this.role("button", name).count(), 0, `${name} is offered`);
  }

  async confirm(word, verb) {
    assert(await this.role("button", verb).isDisabled());
    await this.fill("to confirm", word);
    await this.audit();
    await this.click(verb);
  }

  async logIn(name, password = `${name}'s word`) {
    await this.page.getByRole("dialog", { name: "Log in" }).waitFor();
    await this.fill("User", name);
    await this.fill("Password", password);
    await this.click("Log in");
  }

  /** As a script in the page could; returns the status. */
  fetch = (method, path, body) =>
    this.page.evaluate(
      async ([method, path, body]) => {
        const token = sessionStorage.getItem("quorate-token");
        return (
          await fetch(path, {
            method,
            body: JSON.stringify(body),
            headers: token ? { authorization: token } : {},
          })
        ).status;
      },
      [method, path, body],
    );

  async audit() {
    if (!(await this.page.evaluate("!!window.axe"))) await this.page.evaluate(axe.source);
    const { violations } = await this.page.evaluate(
      "axe.run({ resultTypes: ['violations'], preload: false })",
    );
    const where = (it) =>
      `${it.id}: ${it.nodes[0].html.slice(0, 200)} ${it.nodes[0].failureSummary}`;
    assert.deepEqual([...violations.map(where), ...this.faults], []);
    const isTooWide =
      "[document.documentElement, ...document.querySelectorAll('dialog, .detail')].some((it) => it.scrollWidth > it.clientWidth)";
    assert(!(await this.page.evaluate(isTooWide)), "the page is wider than the window");
  }
}
