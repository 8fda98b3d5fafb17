import { useState } from "preact/hooks";
import { call, login, type Problem } from "../api";
import { Field } from "../dialog";
import { sentence } from "../format";
import { Note, Title } from "../parts";

export function Login({ refusal, onDone }: { refusal: Problem; onDone: (name: string) => void }) {
  // A login that has worked before may have expired.
  const [problem, setProblem] = useState(login.authorization ? refusal.message : "");
  const [takesPasswords, takesTokens] = ["Password", "Bearer"].map((it) => refusal.challenges.includes(it));

  async function submit(form: HTMLFormElement) {
    const data = new FormData(form);
    const [user, password, token] = ["user", "password", "token"].map((it) => String(data.get(it) ?? ""));
    const pair = btoa(String.fromCharCode(...new TextEncoder().encode(`${user}:${password}`)));
    login.authorization = token ? `Bearer ${token.trim()}` : `Basic ${pair}`;
    try {
      await call("GET", "session");
      onDone(token ? "the token" : user!);
    } catch (error) {
      login.authorization = "";
      setProblem((error as Error).message);
    }
  }

  return (
    <form
      class="card login"
      onSubmit={(event) => {
        event.preventDefault();
        void submit(event.currentTarget);
      }}
    >
      <Title text="Log in" />
      <p class="dim">Use the credentials of a Kafka client. You get the same permissions.</p>
      {takesPasswords && (
        <>
          <Field name="User">
            <input name="user" autocomplete="username" required={!takesTokens} />
          </Field>
          <Field name="Password">
            <input name="password" type="password" autocomplete="current-password" />
          </Field>
        </>
      )}
      {takesTokens && (
        <Field name={takesPasswords ? "Or a bearer token" : "Bearer token"}>
          <input name="token" type="password" autocomplete="off" />
        </Field>
      )}
      {problem && <Note tone="bad">{sentence(problem)}</Note>}
      <button class="primary">Log in</button>
    </form>
  );
}
