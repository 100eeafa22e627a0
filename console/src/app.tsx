// The frame around the pages: navigation, login, theme and keyboard.

import { render } from "preact";
import { useEffect, useState } from "preact/hooks";
import { Refusal, call, token } from "./api";
import { BackupPage } from "./archive";
import { clusterName, healthOf, loadCluster } from "./cluster";
import { Keys } from "./keys";
import { Keyspaces } from "./keyspaces";
import { Leases, Locks } from "./leases";
import { useChanges, useLoad, useTicks } from "./live";
import { Load } from "./load";
import { Login } from "./login";
import { Members, Slow } from "./members";
import { Overview } from "./overview";
import { Badge, type Fields, Problem, Table, useQuestion } from "./parts";
import { RightsContext, loadRights } from "./rights";
import { useRoute } from "./route";
import { Users } from "./users";

const PAGES = {
  overview: "Overview",
  keys: "Keys",
  leases: "Leases",
  locks: "Locks",
  members: "Members",
  users: "Users",
  slow: "Slow log",
  backup: "Backup",
  keyspaces: "Keyspaces",
  load: "Load",
};
const ROOT_PAGES = ["slow", "backup", "keyspaces"];
const THEME = "quorate-theme";
const PERMISSION_DENIED = 7;

const SHORTCUTS = [
  ["1 to 9, 0", "Go to a page"],
  ["t", "Focus the key tree, then use the arrow keys, Page Up, Page Down, Home, End and Enter"],
  ["/", "Search"],
  ["m", "View keys at an earlier time"],
  ["n", "New key"],
  ["e", "Edit the key"],
  ["d", "Delete the key or prefix"],
  ["Ctrl+Enter", "Save"],
  ["Escape", "Close a dialog or leave a field"],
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
  // The overview polls, and a watch would only add noise to its chart of watchers.
  const isWatching = !isLoggedOut && page !== "overview" && page !== "load";
  const [changes, isLive] = useChanges(isWatching ? (rights?.reads ?? []) : []);
  const polled = useLoad(loadCluster, [], useTicks(1000) * Number(!isLoggedOut));
  const cluster = polled.value;
  const health = cluster && healthOf(cluster, polled.error);
  const name = cluster ? clusterName(cluster.status) : "Quorate";
  const [ask, dialog] = useQuestion();
  useEffect(() => {
    const loggedOut = () => setLoggedOut(true);
    addEventListener("loggedout", loggedOut);
    return () => removeEventListener("loggedout", loggedOut);
  }, []);
  // Authentication may have been switched off meanwhile.
  useEffect(() => setLoggedOut(false), [rights]);
  const title = PAGES[page as keyof typeof PAGES] ?? "Keys";
  useEffect(() => void (document.title = `${title} · ${name}`), [title, name]);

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
      title: "Keyboard shortcuts",
      children: (
        <Table
          label="Shortcuts"
          rows={SHORTCUTS}
          columns={{ Key: (it) => <kbd>{it[0]}</kbd>, Action: (it) => it[1] }}
        />
      ),
    });
  const isDenied = error instanceof Refusal && error.code === PERMISSION_DENIED;
  const needsLogin = isLoggedOut || isDenied || (error instanceof Refusal && error.needsLogin);
  const pages = Object.entries(PAGES).filter(
    ([name]) => rights?.is_root || !ROOT_PAGES.includes(name),
  );
  return (
    <>
      <header>
        <div class="brand">
          <img src="icon.svg" alt="Quorate" />
          <span class="cluster">{name}</span>
          {health && (
            <a class={`pill is-${health.tone}`} href="#/overview" title={health.detail}>
              <span class="dot" /> {health.label}
            </a>
          )}
        </div>
        <nav aria-label="Pages">
          {pages.map(([name, text], at) => (
            <a
              href={`#/${name}`}
              aria-current={text === title ? "page" : undefined}
              aria-keyshortcuts={String((at + 1) % 10)}
            >
              {text}
            </a>
          ))}
        </nav>
        <div class="row">
          {isWatching && !isLive && <Badge tone="bad">reconnecting</Badge>}
          {rights?.is_read_only && <Badge tone="plain">read-only</Badge>}
          <span class="user">{rights?.user}</span>
          {rights?.is_auth_enabled && token.get() && <button onClick={logOut}>Log out</button>}
          {rights?.is_auth_enabled && !token.get() && (
            <button onClick={() => setLoggedOut(true)}>Log in</button>
          )}
          <button aria-label="Switch between dark and light themes" onClick={switchTheme}>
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
            {page === "overview" &&
              (cluster && health ? (
                <Overview cluster={cluster} health={health} />
              ) : (
                <div class="page">
                  <Problem error={polled.error} />
                </div>
              ))}
            {title === "Keys" && <Keys place={place} changes={changes} status={cluster?.status} />}
            {page === "leases" && <Leases />}
            {page === "locks" && <Locks changes={changes} />}
            {page === "members" && <Members {...polled} />}
            {page === "users" && <Users reloadRights={reload} />}
            {page === "slow" && <Slow />}
            {page === "backup" && <BackupPage status={cluster?.status} />}
            {page === "keyspaces" && <Keyspaces />}
            {page === "load" && <Load member={cluster?.status.name} isRoot={rights.is_root} />}
          </RightsContext.Provider>
        ) : (
          error &&
          !needsLogin && (
            <div class="page">
              <Problem error={error} />
              <Members {...polled} />
            </div>
          )
        )}
      </main>
      {needsLogin && <Login user={rights?.user} isDenied={isDenied} logIn={logIn} />}
      {dialog}
    </>
  );
}

document.documentElement.dataset.theme = localStorage.getItem(THEME) ?? "";
addEventListener("keydown", pressed);
render(<App />, document.body);
