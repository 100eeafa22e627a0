// The frame around the pages: navigation, login, theme and keyboard.

import { render } from "preact";
import { useEffect, useState } from "preact/hooks";
import { Refusal, call, token } from "./api";
import { Keys } from "./keys";
import { Leases, Locks } from "./leases";
import { useChanges, useLoad, useTicks } from "./live";
import { Members, Slow } from "./members";
import { Badge, Dialog, Field, type Fields, Problem, Table, useQuestion } from "./parts";
import { RightsContext, loadRights } from "./rights";
import { useRoute } from "./route";
import { Users } from "./users";

const PAGES = {
  keys: "Keys",
  leases: "Leases",
  locks: "Locks",
  members: "Members",
  users: "Users",
  slow: "Slow",
};
const THEME = "quorate-theme";
const PERMISSION_DENIED = 7;

const SHORTCUTS = [
  ["1 to 6", "Go to a page"],
  ["t", "Go to the tree; then arrows, Page Up and Down, Home, End, Enter"],
  ["/", "Search"],
  ["m", "Show an earlier moment"],
  ["n", "New key"],
  ["e", "Edit the key"],
  ["d", "Delete the key or folder"],
  ["Ctrl+Enter", "Save"],
  ["Escape", "Close a dialog, or leave a field"],
];

/** A shortcut belongs to its element: what is not offered has none. */
function pressed(event: KeyboardEvent) {
  const target = event.target as HTMLElement;
  if (event.ctrlKey || event.metaKey || event.altKey || document.querySelector("dialog")) return;
  if (target.matches("input")) return void (event.key === "Escape" && target.blur());
  const element = document.querySelector<HTMLElement>(
    `[aria-keyshortcuts="${CSS.escape(event.key)}"]`,
  );
  if (!element) return;
  event.preventDefault();
  element.focus();
  if (element.matches("a, button")) element.click();
}

function switchTheme() {
  const { dataset } = document.documentElement;
  const isDark = dataset.theme
    ? dataset.theme === "dark"
    : matchMedia("(prefers-color-scheme: dark)").matches;
  localStorage.setItem(THEME, (dataset.theme = isDark ? "light" : "dark"));
}

function App() {
  const [page, place] = useRoute();
  const [isLoggedOut, setLoggedOut] = useState(false);
  const { value: rights, error, reload } = useLoad(loadRights, [], useTicks(10_000));
  const [changes, isLive] = useChanges(isLoggedOut ? [] : (rights?.reads ?? []));
  const [ask, dialog] = useQuestion();
  useEffect(() => {
    const loggedOut = () => setLoggedOut(true);
    addEventListener("loggedout", loggedOut);
    return () => removeEventListener("loggedout", loggedOut);
  }, []);
  // Authentication may have been switched off meanwhile.
  useEffect(() => setLoggedOut(false), [rights]);
  const title = PAGES[page as keyof typeof PAGES] ?? "Keys";
  useEffect(() => void (document.title = `${title} · Quorate`), [title]);

  const logIn = async ({ name, password }: Fields) => {
    token.forget();
    token.set((await call<{ token: string }>("auth/authenticate", { name, password })).token);
    // An edit outlives an expired token; nothing outlives a change of user.
    if (name === rights?.user) reload();
    else location.reload();
  };
  const logOut = () => {
    token.forget();
    location.reload();
  };
  const help = () =>
    ask({
      title: "Keyboard",
      children: (
        <Table
          label="Shortcuts"
          rows={SHORTCUTS}
          columns={{ Key: (it) => <kbd>{it[0]}</kbd>, Does: (it) => it[1] }}
        />
      ),
    });
  const needsLogin =
    isLoggedOut ||
    (error instanceof Refusal && (error.needsLogin || error.code === PERMISSION_DENIED));
  const pages = Object.entries(PAGES).filter(([name]) => name !== "slow" || rights?.is_root);
  return (
    <>
      <header>
        <span class="brand">
          <img src="icon.svg" alt="" /> Quorate
        </span>
        <nav aria-label="Pages">
          {pages.map(([name, text], at) => (
            <a
              href={`#/${name}`}
              aria-current={text === title ? "page" : undefined}
              aria-keyshortcuts={String(at + 1)}
            >
              {text}
            </a>
          ))}
        </nav>
        <div class="row">
          {!isLive && <Badge tone="bad">not live</Badge>}
          {rights?.is_read_only && <Badge tone="plain">read-only</Badge>}
          <span class="user">{rights?.user}</span>
          {rights?.is_auth_enabled && token.get() && <button onClick={logOut}>Log out</button>}
          {rights?.is_auth_enabled && !token.get() && (
            <button onClick={() => setLoggedOut(true)}>Log in</button>
          )}
          <button aria-label="Switch between dark and light" onClick={switchTheme}>
            ◐
          </button>
          <button aria-label="Keyboard shortcuts" aria-keyshortcuts="?" onClick={help}>
            ?
          </button>
        </div>
      </header>
      <main>
        {rights ? (
          <RightsContext.Provider value={rights}>
            {title === "Keys" && <Keys place={place} changes={changes} />}
            {page === "leases" && <Leases />}
            {page === "locks" && <Locks changes={changes} />}
            {page === "members" && <Members />}
            {page === "users" && <Users reloadRights={reload} />}
            {page === "slow" && <Slow />}
          </RightsContext.Provider>
        ) : (
          error &&
          !needsLogin && (
            <div class="page">
              <Problem error={error} />
              <Members />
            </div>
          )
        )}
      </main>
      {needsLogin && (
        <Dialog title="Log in" verb="Log in" act={logIn}>
          <Field label="User" name="name" value={rights?.user} />
          <Field label="Password" name="password" type="password" />
        </Dialog>
      )}
      {dialog}
    </>
  );
}

document.documentElement.dataset.theme = localStorage.getItem(THEME) ?? "";
addEventListener("keydown", pressed);
render(<App />, document.body);
