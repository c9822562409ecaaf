// Shown instead of any page while the cluster wants to know who is here.

import { Act, sentence } from '../parts';
import { locked, logIn, turnedAway, useKey } from '../session';

const submit = (event: SubmitEvent) => {
  event.preventDefault();
  useKey(String(new FormData(event.currentTarget as HTMLFormElement).get('key')).trim());
};

export const LoginPage = () => {
  const issuer = locked.value?.issuer;
  return (
    <main class="login">
      <form class="card" onSubmit={submit}>
        <h1>Log in to Muster</h1>
        {turnedAway.value && <p class="aside bad" role="alert">{sentence(turnedAway.value)}</p>}
        {issuer && <Act first run={logIn}>Log in with {new URL(issuer).host}</Act>}
        <label>
          {issuer ? 'Or use an API key' : 'API key'}
          <input name="key" type="password" autoComplete="off" placeholder="mst_…" required />
        </label>
        <button type="submit" class={issuer ? '' : 'first'}>Log in with key</button>
        <small>An administrator can create a key with <code>muster key create</code>. You stay logged in until you close the last tab.</small>
      </form>
    </main>
  );
};
