// Users and roles: all of them for root, its own rights for any other user.

import { bytes, call, within } from "./api";
import { type Bytes, prefixEnd, shown, typed } from "./bytes";
import { useLoad } from "./live";
import { Badge, Field, Problem, type Question, Table, useQuestion } from "./parts";
import { type Span, useRights } from "./rights";

interface Permission {
  permType?: string;
  key?: string;
  range_end?: string;
}

const ACCESS: Record<string, string> = {
  READ: "read",
  WRITE: "write",
  READWRITE: "read and write",
};
const SHOWN_MAX = 200;

function described([start, end]: Span): string {
  if (start <= "\0" && !end) return "all keys";
  if (end === `${start}\0`) return shown(start);
  if (end === prefixEnd(start)) return `${shown(start)}*`;
  return end
    ? `from ${shown(start)} up to, but not including, ${shown(end)}`
    : `${shown(start)} and all later keys`;
}

function spanOf({ key, range_end }: Permission): Span {
  const end: Bytes = bytes(range_end);
  return [bytes(key), end === "\0" ? "" : end || `${bytes(key)}\0`];
}

async function loadAll(signal: AbortSignal) {
  const ask = <T,>(path: string, body = {}) => call<T>(`auth/${path}`, body, signal);
  const { users = [] } = await ask<{ users?: string[] }>("user/list");
  const { roles = [] } = await ask<{ roles?: string[] }>("role/list");
  const user = async (name: string) => ({
    name,
    roles: (await ask<{ roles?: string[] }>("user/get", { name })).roles ?? [],
  });
  const role = async (name: string) => ({
    name,
    permissions: (await ask<{ perm?: Permission[] }>("role/get", { role: name })).perm ?? [],
  });
  return {
    users: await Promise.all(users.slice(0, SHOWN_MAX).map(user)),
    roles: await Promise.all(roles.slice(0, SHOWN_MAX).map(role)),
    isCut: Math.max(users.length, roles.length) > SHOWN_MAX,
  };
}

const change = (path: string, body: object = {}) => call(`auth/${path}`, body);

const addUser: Question = {
  title: "Add a user",
  verb: "Add",
  children: (
    <>
      <Field label="Name" name="name" />
      <Field
        label="Password (leave empty for certificate-only login)"
        name="password"
        type="password"
        isOptional
      />
    </>
  ),
  act: ({ name, password }) =>
    change("user/add", { name, password, options: { no_password: !password } }),
};

const addRole: Question = {
  title: "Add a role",
  verb: "Add",
  children: <Field label="Name" name="name" />,
  act: ({ name }) => change("role/add", { name }),
};

const setPassword = (name: string): Question => ({
  title: `Change the password for ${name}`,
  verb: "Change",
  children: <Field label="Password" name="password" type="password" />,
  act: ({ password }) => change("user/changepw", { name, password }),
});

const grantRole = (user: string, roles: string[]): Question => ({
  title: `Grant a role to ${user}`,
  verb: "Grant",
  children: (
    <label>
      Role
      <select name="role">
        {roles.map((role) => (
          <option value={role}>{role}</option>
        ))}
      </select>
    </label>
  ),
  act: ({ role }) => change("user/grant", { user, role }),
});

const permit = (name: string): Question => ({
  title: `Add a permission to ${name}`,
  verb: "Add",
  children: (
    <>
      <Field label="Key, or a prefix followed by *" name="keys" />
      <label>
        Access{" "}
        <select name="permType">
          {Object.entries(ACCESS).map(([value, text]) => (
            <option value={value}>{text}</option>
          ))}
        </select>
      </label>
    </>
  ),
  act({ keys, permType }) {
    const interval = keys.endsWith("*")
      ? within(typed(keys.slice(0, -1)))
      : { key: btoa(typed(keys)) };
    return change("role/grant", { name, perm: { permType, ...interval } });
  },
});

const takeAway = (
  title: string,
  toType: string,
  follows: string,
  path: string,
  body: object,
): Question => ({
  title,
  verb: title.split(" ")[0],
  toType,
  children: <p>{follows}</p>,
  act: () => change(path, body),
});

export function Users({ reloadRights }: { reloadRights(): void }) {
  const rights = useRights();
  const list = (spans: Span[]) => (
    <ul class="key">
      {spans.map((span) => (
        <li>{described(span)}</li>
      ))}
      {!spans.length && <li>no keys</li>}
    </ul>
  );
  return (
    <div class="page">
      <h1>Users and roles</h1>
      {rights.is_root ? (
        <All reloadRights={reloadRights} />
      ) : (
        <>
          <h2>You can read</h2>
          {list(rights.reads)}
          <h2>You can write</h2>
          {list(rights.writes)}
        </>
      )}
    </div>
  );
}

function All({ reloadRights }: { reloadRights(): void }) {
  const { mayManage, is_auth_enabled: isOn } = useRights();
  const { value, error, reload } = useLoad(loadAll);
  const [ask, dialog] = useQuestion(() => [reload(), reloadRights()]);
  const offer = (text: string, question: Question) =>
    mayManage && (
      <button
        class={text === "Delete" ? "destructive" : undefined}
        aria-label={text.length > 1 ? undefined : question.title}
        onClick={() => ask(question)}
      >
        {text}
      </button>
    );
  const holders = (role: string) =>
    value!.users
      .filter((it) => it.roles.includes(role))
      .map((it) => it.name)
      .join(", ") || "none";
  const grantable = (has: string[]) =>
    [...new Set([...value!.roles.map((it) => it.name), "root"])].filter((it) => !has.includes(it));
  const switchAuth = isOn
    ? takeAway(
        "Disable authentication",
        "disable",
        "Any client that can connect to a member will be able to read and change all data.",
        "disable",
        {},
      )
    : takeAway(
        "Enable authentication",
        "enable",
        "All clients, including this console, will have to log in. A user named root with the root role must exist first.",
        "enable",
        {},
      );
  return (
    <>
      <div class="row">
        <span class="grows">
          Authentication is{" "}
          <Badge tone={isOn ? "good" : "bad"}>{isOn ? "enabled" : "disabled"}</Badge>
        </span>
        {offer(isOn ? "Disable" : "Enable", switchAuth)}
      </div>
      <Problem error={error} />
      <div class="row">
        <h2 class="grows">Users</h2>
        {offer("Add a user", addUser)}
      </div>
      <Table
        label="Users"
        rows={value?.users}
        empty="No users."
        columns={{
          Name: (it) => it.name,
          Roles: ({ name, roles }) => (
            <ul>
              {roles.map((role) => (
                <li>
                  {role}{" "}
                  {offer(
                    "×",
                    takeAway(
                      `Revoke ${role} from ${name}`,
                      name,
                      "The user loses all permissions that only this role grants.",
                      "user/revoke",
                      { name, role },
                    ),
                  )}
                </li>
              ))}
            </ul>
          ),
          Actions:
            mayManage &&
            (({ name, roles }) => (
              <div class="row">
                {grantable(roles).length > 0 &&
                  offer("Grant a role", grantRole(name, grantable(roles)))}
                {offer("Change password", setPassword(name))}
                {!(isOn && name === "root") &&
                  offer(
                    "Delete",
                    takeAway(
                      `Delete the user ${name}`,
                      name,
                      "Requests from this user will be rejected immediately.",
                      "user/delete",
                      { name },
                    ),
                  )}
              </div>
            )),
        }}
      />
      <div class="row">
        <h2 class="grows">Roles</h2>
        {offer("Add a role", addRole)}
      </div>
      <Table
        label="Roles"
        rows={value?.roles}
        empty="No roles."
        columns={{
          Name: (it) => it.name,
          Permissions: ({ name: role, permissions }) => (
            <ul>
              {permissions.map((it) => (
                <li>
                  {ACCESS[it.permType ?? "READ"]} <code>{described(spanOf(it))}</code>{" "}
                  {role !== "root" &&
                    offer(
                      "×",
                      takeAway(
                        `Revoke ${described(spanOf(it))} from ${role}`,
                        role,
                        `Users with this role: ${holders(role)}.`,
                        "role/revoke",
                        { role, key: it.key, range_end: it.range_end },
                      ),
                    )}
                </li>
              ))}
            </ul>
          ),
          Actions:
            mayManage &&
            (({ name: role }) => (
              <div class="row">
                {role !== "root" && offer("Add permission", permit(role))}
                {!(isOn && role === "root") &&
                  offer(
                    "Delete",
                    takeAway(
                      `Delete the role ${role}`,
                      role,
                      `Users with this role: ${holders(role)}.`,
                      "role/delete",
                      { role },
                    ),
                  )}
              </div>
            )),
        }}
      />
      {value?.isCut && (
        <p class="note">
          Only the first {SHOWN_MAX} are shown. To list all, run <code>quorate user list</code> or{" "}
          <code>quorate role list</code>.
        </p>
      )}
      {dialog}
    </>
  );
}
