// An identity provider on loopback, as strict as real ones: a code counts once and only with its verifier, a refresh token once.

import { createHash, generateKeyPairSync, randomUUID, sign } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';

export const startProvider = async () => {
  const { publicKey, privateKey } = generateKeyPairSync('ed25519');
  const codes = new Map<string | null, URLSearchParams>();
  /** Those that still count. */
  const refreshTokens = new Set<string | null>();
  const token = (): string => {
    const claims = { iss: issuer, aud: 'muster', exp: Math.floor(Date.now() / 1000) + 600, email: 'ada@example.com', email_verified: true, groups: ['ops'], jti: randomUUID() };
    const signed = [{ alg: 'EdDSA', kid: '1' }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
    return `${signed}.${sign(null, Buffer.from(signed), privateKey).toString('base64url')}`;
  };
  const isGood = (form: URLSearchParams): boolean => {
    if (form.get('grant_type') === 'refresh_token') return refreshTokens.delete(form.get('refresh_token'));
    const begun = codes.get(form.get('code'));
    codes.delete(form.get('code'));
    const challenge = createHash('sha256').update(form.get('code_verifier') ?? '').digest('base64url');
    return begun?.get('code_challenge') === challenge && ['redirect_uri', 'client_id'].every((name) => begun.get(name) === form.get(name));
  };
  const server = createServer(async (asked, answer) => {
    const { pathname, searchParams: query } = new URL(asked.url ?? '', issuer);
    const form = new URLSearchParams(await text(asked));
    const json = (said: object, status = 200) => answer.writeHead(status).end(JSON.stringify(said));
    const secret = randomUUID();
    switch (pathname) {
      case '/.well-known/openid-configuration':
        return json({ issuer, jwks_uri: `${issuer}/keys`, authorization_endpoint: `${issuer}/who`, token_endpoint: `${issuer}/token`, revocation_endpoint: `${issuer}/revoke` });
      case '/keys':
        return json({ keys: [{ ...publicKey.export({ format: 'jwk' }), kid: '1' }] });
      case '/who': {
        codes.set(secret, query);
        const back = `${query.get('redirect_uri')}?state=${query.get('state')}`;
        return answer.writeHead(200, { 'content-type': 'text/html' }).end(`<a href="${back}&code=${secret}">I am Ada</a> <a href="${back}&error=access_denied">No</a>`);
      }
      case '/token':
        if (!isGood(form)) return json({ error: 'invalid_grant' }, 400);
        refreshTokens.add(secret);
        return json({ access_token: 'opaque', id_token: token(), refresh_token: secret });
      case '/revoke':
        refreshTokens.delete(form.get('token'));
        return json({});
      default:
        return json({}, 404);
    }
  }).listen(0, '127.0.0.1').unref();
  await once(server, 'listening');
  const issuer: string = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return { issuer, token, refreshTokens };
};
