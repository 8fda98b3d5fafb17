import { call, Problem, url } from "../api";
import { DeleteDialog, Dialog, Field } from "../dialog";
import type { Done, User } from "../types";
import { AccessPage } from "./access";

export const Users = () => (
  <AccessPage<User>
    path="users"
    empty="There is no user of SCRAM. Those of PLAIN, of tokens and of certificates are not listed."
    create={["Create user", (onClose) => <PasswordDialog onClose={onClose} />]}
    columns={[
      ["User", (it) => it.user, "name"],
      ["Mechanisms", (it) => Object.keys(it.mechanisms).join(", ")],
    ]}
    actions={({ user }) => [
      ["Set password", `Set password of ${user}`, (onClose) => <PasswordDialog user={user} onClose={onClose} />],
      [
        "Delete",
        `Delete user ${user}`,
        (onClose) => (
          <DeleteDialog
            kind="user"
            name={user}
            warning="It can not authenticate any more. Its ACLs, quotas and open connections stay."
            submit={() => call<Done>("DELETE", url`users/${user}`)}
            onClose={onClose}
          />
        ),
      ],
    ]}
  />
);

/** Without a user it creates one. */
const PasswordDialog = ({ user, onClose }: { user?: string; onClose: () => void }) => (
  <Dialog
    title={user ? `Set the password of ${user}` : "Create a user"}
    verb={user ? "Set" : "Create"}
    onClose={onClose}
    submit={async (values) => {
      const [name, password] = [values("user").trim(), values("password")];
      if (password !== values("again")) throw new Problem(400, "the two passwords differ");
      if (user) return [`Set the password of ${user}.`, await call<Done>("PATCH", url`users/${user}`, { password })];
      return [`Created user ${name}.`, await call<Done>("POST", "users", { user: name, password })];
    }}
  >
    {!user && (
      <Field name="Name">
        <input name="user" required autocomplete="off" spellcheck={false} />
      </Field>
    )}
    <Field name="Password">
      <input name="password" type="password" required autocomplete="new-password" />
    </Field>
    <Field name="Once more">
      <input name="again" type="password" required autocomplete="new-password" />
    </Field>
  </Dialog>
);
