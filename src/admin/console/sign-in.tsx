import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { ApiError, get } from './api.js';
import type { Identity, SignInProvider } from './generated/api.js';
import { useLoaded } from './loading.js';
import { attempt } from './notices.js';
import { goToProvider, signIn, signOut } from './session.js';
import { text } from './texts.js';
import { mayLeave } from './unsaved.js';

const retryMs = 2_000;

interface SignInProps {
  /** The secret of a one-time link. It is used only on a click, because programs that scan mail open links too. */
  readonly link: string | undefined;
  readonly problem: string | undefined;
  readonly hasEnded: boolean;
}

export function SignIn({ link, problem: firstProblem, hasEnded }: SignInProps): VNode {
  const [given, setGiven] = useState('');
  const [problem, setProblem] = useState(firstProblem);
  const [isBusy, setBusy] = useState(false);
  const [isLinkRefused, setLinkRefused] = useState(false);
  const load = (signal: AbortSignal) => get<SignInProvider>('/sign-in', signal);
  const provider = useLoaded('provider', retryMs, load, () => true).value?.provider;
  const hasLink = link !== undefined && !isLinkRefused;
  const perform = async (work: () => Promise<void>): Promise<void> => {
    setBusy(true);
    setProblem(undefined);
    await work().catch((error: Error) => setProblem(error.message));
    setBusy(false);
  };
  const submit = async (): Promise<void> => {
    const [, token = given] = /taskd:\/\/([^@]+)@/.exec(given) ?? /https?:\/\/([^@:]+):?@/.exec(given) ?? [];
    try {
      await signIn(hasLink ? { link } : { token: token.replace(/\s/g, '') || given });
    } catch (error) {
      if (error instanceof ApiError && error.needsSignIn) setLinkRefused(true);
      throw error;
    }
    if (link !== undefined) location.replace('#/');
  };
  return (
    <form
      class="sign-in"
      onSubmit={(event) => {
        event.preventDefault();
        void perform(submit);
      }}
    >
      <h1>{text('signIn')}</h1>
      {hasEnded && problem === undefined && <p role="status">{text('sessionEnded')}</p>}
      {problem !== undefined && (
        <p class="problem" role="alert">
          {problem}
        </p>
      )}
      {hasLink && <p>{text('linkWhy')}</p>}
      {!hasLink && provider && (
        <>
          <button type="button" class="main" disabled={isBusy} onClick={() => perform(goToProvider)}>
            {text('signInWith', provider)}
          </button>
          <p class="or quiet">{text('orToken')}</p>
        </>
      )}
      {!hasLink && (
        <label>
          {text('token')}
          <input
            type="password"
            autocomplete="off"
            required
            value={given}
            onInput={(event) => setGiven(event.currentTarget.value)}
          />
        </label>
      )}
      <button type="submit" class={hasLink || !provider ? 'main' : undefined} disabled={isBusy}>
        {text('signIn')}
      </button>
      {!hasLink && provider === null && (
        <p class="advice quiet">
          {text('signInWhy')}
          <code>taskctl sessions link NAME --admin</code>
        </p>
      )}
    </form>
  );
}

/** The part of the top bar that shows who is signed in. */
export function SignedIn({ person: { name, rights } }: { person: Identity }): VNode | null {
  if (name === undefined) return null;
  return (
    <>
      <span class="person" title={`${name}: ${rights.join(', ')}`}>
        {name}
      </span>
      <button type="button" class="plain" onClick={() => mayLeave() && attempt(signOut)}>
        {text('signOut')}
      </button>
    </>
  );
}
