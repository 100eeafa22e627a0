// The login dialog, which also says why a login cannot succeed.

import { get } from "./api";
import { type Cluster, type Status, healthOf } from "./cluster";
import { useLoad, useTicks } from "./live";
import { MemberList } from "./overview";
import { Dialog, Field, type Fields } from "./parts";

export function Login(props: {
  user?: string;
  isDenied: boolean;
  logIn(fields: Fields): Promise<void>;
}) {
  const { value: status } = useLoad((signal) => get<Status>("status", signal), [], useTicks(2000));
  const cluster: Cluster | undefined = status && { status, operator: null, operatorAgeMs: 0 };
  const logIn = (fields: Fields) =>
    props.logIn(fields).catch((error: Error) => {
      if (!/no leader|timed out/.test(error.message)) throw error;
      throw new Error("The password could not be checked. Try again when there is a leader.");
    });
  return (
    <Dialog title="Log in" verb="Log in" act={logIn}>
      {props.isDenied && (
        <p class="note bad" role="alert">
          This user may not use the console, because it is the client of a keyspace. Use the command
          line with that user, or log in as another one.
        </p>
      )}
      <Field label="User" name="name" value={props.user} />
      <Field label="Password" name="password" type="password" />
      {cluster && !cluster.status.members.some((it) => it.leader) && (
        <>
          <p class="note bad" role="status">
            A login needs a leader. {healthOf(cluster).detail}
          </p>
          <MemberList cluster={cluster} />
        </>
      )}
    </Dialog>
  );
}
