// Requests to the node, and why they fail.

/** Why a call was not done, or that nobody knows whether it was. */
export class CallError extends Error {
  constructor(
    readonly code: string,
    message: string,
    readonly reason = '',
    readonly facts: Record<string, string> = {},
  ) {
    super(message);
  }
}

export interface Refusal {
  code?: string;
  message?: string;
  details?: { debug?: { reason?: string; metadata?: Record<string, string> } }[];
}

/** The answer, if the node did what was asked. */
export const post = async (path: string, request: object, signal: AbortSignal, headers: Record<string, string> = {}): Promise<Response> => {
  const sent = { method: 'POST', headers: { 'content-type': 'application/json', ...headers }, body: JSON.stringify(request), signal };
  const answer = await fetch(path, sent).catch((error: Error) => {
    throw error.name === 'AbortError' ? error : new CallError('unreachable', 'This node is not responding.');
  });
  if (answer.ok) return answer;
  const refusal = (await answer.json().catch(() => ({}))) as Refusal;
  const info = refusal.details?.find((detail) => detail.debug?.reason)?.debug;
  throw new CallError(refusal.code ?? 'unknown', refusal.message ?? `HTTP status ${answer.status}`, info?.reason, info?.metadata);
};
