import { createServer } from "node:http";
import { SECOND } from "../../core/time.js";

const CONNECTIONS_MAX = 100;
const REQUEST_TIME = 5 * SECOND;

/** Serves health checks by path, and returns a function that stops the server. A check returns why it fails, if it does. */
export function serveHealth(
  address: { host: string; port: number },
  checks: Record<string, () => string | undefined>,
  onError: (message: string) => void,
): () => void {
  const server = createServer((request, response) => {
    const [path = ""] = (request.url ?? "").split("?");
    const known = Object.hasOwn(checks, path);
    const problem = known ? checks[path]?.() : `The health checks are ${Object.keys(checks).join(" and ")}`;
    response.writeHead(!known ? 404 : problem ? 503 : 200, { "content-type": "text/plain", connection: "close" });
    response.end(`${problem ?? "ok"}\n`);
  });
  server.maxConnections = CONNECTIONS_MAX;
  server.setTimeout(REQUEST_TIME);
  server.on("error", (error) => onError(`The health endpoint failed: ${error.message}`)).listen(address);
  return () => server.close().closeAllConnections();
}
