// What shows who is here: an API key, or a token of the identity provider. It is no cookie, so no other site can have it sent. The open tabs
// of a node share it, and it is gone with the last of them.

import { signal } from '@preact/signals';
import { type CallError, post } from './refusal';
import { replace } from './route';

interface Proof {
  token: string;
  refreshToken?: string;
  /** By the clock of this browser. */
  renewAt?: number;
}

// Below the paths of one proxy there may be several clusters.
const HOME = new URL('.', location.href).href;
const PROOF = `proof ${HOME}`;
const DEPARTURE = `departure ${HOME}`;
/** A little longer than the node waits for the provider. */
const PATIENCE = 12_000;

const kept = <T>(name: string): T | undefined => JSON.parse(sessionStorage.getItem(name) ?? 'null') ?? undefined;

export const proof = signal(kept<Proof>(PROOF));

/** Counts logins and logouts: what one person saw is not shown to the next. */
export const visit = signal(0);

/** The cluster wants to know who is here. `issuer`: its identity provider. */
export const locked = signal<{ issuer?: string } | undefined>(undefined);

/** Why the last login failed or ended. */
export const turnedAway = signal('');

const adopt = (next: Proof | undefined): void => {
  const isRenewal = proof.value?.refreshToken && next?.refreshToken;
  if (next?.token === proof.value?.token && !isRenewal) return;
  sessionStorage.setItem(PROOF, JSON.stringify(next ?? null));
  proof.value = next;
  if (isRenewal) return;
  if (next) turnedAway.value = '';
  locked.value = undefined;
  visit.value += 1;
};

const tabs = new BroadcastChannel(PROOF);

tabs.onmessage = ({ data }: MessageEvent<'who' | { proof?: Proof }>) => {
  if (data !== 'who') adopt(data.proof);
  else if (proof.value) tabs.postMessage({ proof: proof.value });
};

const keep = (next: Proof | undefined): void => {
  adopt(next);
  tabs.postMessage({ proof: next });
};

export const useKey = (token: string): void => {
  // A browser refuses to send such a header, which would look like a node that is down.
  if (/^[!-~]+$/.test(token)) keep({ token });
  else turnedAway.value = 'an API key starts with mst_ and contains only ASCII characters, without spaces';
};

const step = async <T>(request: object): Promise<T> => (await post('login', request, AbortSignal.timeout(PATIENCE))).json();

const redeem = async (voucher: object): Promise<Proof> => {
  const { seconds, ...given } = await step<Proof & { seconds: number }>({ redeem: voucher });
  // A fifth of its time is left for further tries.
  return { ...given, renewAt: Date.now() + Math.max(seconds, 5) * 800 };
};

const isDue = (one: Proof | undefined): one is Proof => Boolean(one?.refreshToken) && Date.now() > (one?.renewAt ?? 0);

const renew = async (): Promise<void> => {
  const old = proof.value;
  if (!isDue(old)) return;
  const next = await redeem({ refreshToken: old.refreshToken }).then(
    (given) => ({ ...given, refreshToken: given.refreshToken ?? old.refreshToken }),
    (error: CallError) => ({ ...old, renewAt: error.code === 'unauthenticated' ? Number.MAX_SAFE_INTEGER : Date.now() + PATIENCE }),
  );
  if (proof.value === old) keep(next);
};

/** What a call is to show. Providers may take a refresh token only once, so one tab at a time uses it. */
export const token = async (): Promise<string | undefined> => {
  if (isDue(proof.value)) await navigator.locks.request(PROOF, renew);
  return proof.value?.token;
};

/** The node did not take what a call showed. */
export const refused = (shown: string | undefined, error: CallError): void => {
  if (shown !== proof.value?.token) return;
  if (shown) {
    adopt(undefined);
    turnedAway.value = error.reason === 'TOKEN_EXPIRED' ? 'your session has expired' : error.message;
  } else {
    locked.value = { issuer: error.facts.issuer };
  }
};

const text = (bytes: Uint8Array): string => btoa(String.fromCharCode(...bytes)).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');

const random = (): string => text(crypto.getRandomValues(new Uint8Array(32)));

const failed = (error: unknown): void => {
  turnedAway.value = (error as Error).message;
};

/** Goes to the identity provider, which sends the browser back to `arrive`. */
export const logIn = async (): Promise<void> => {
  if (!isSecureContext) return failed(new Error('single sign-on requires an https:// address'));
  const [state, verifier] = [random(), random()];
  const challenge = text(new Uint8Array(await crypto.subtle.digest('SHA-256', new TextEncoder().encode(verifier))));
  sessionStorage.setItem(DEPARTURE, JSON.stringify({ state, verifier, from: location.href }));
  await step<{ page: string }>({ begin: { redirectUri: HOME, state, challenge } }).then(({ page }) => location.assign(page), failed);
};

/** Before the first page: ends a login, or asks the other tabs who is here. */
export const arrive = async (): Promise<void> => {
  const query = new URLSearchParams(location.search);
  if (!query.has('code') && !query.has('error')) {
    if (!proof.value) tabs.postMessage('who');
    return;
  }
  const departure = kept<{ state: string; verifier: string; from: string }>(DEPARTURE);
  sessionStorage.removeItem(DEPARTURE);
  replace(departure?.from ?? HOME);
  if (departure?.state !== query.get('state')) return failed(new Error('this login was not started in this tab, so you need to log in again'));
  if (query.has('error')) return failed(new Error(`the identity provider rejected the login: ${query.get('error_description') ?? query.get('error')}`));
  await redeem({ code: { code: query.get('code'), verifier: departure.verifier, redirectUri: HOME } }).then(keep, failed);
};

export const logOut = async (): Promise<void> => {
  const end = proof.value?.refreshToken;
  keep(undefined);
  // Not every provider can end a login. Nobody has its tokens any more.
  if (end) await step({ end }).catch(() => undefined);
};
