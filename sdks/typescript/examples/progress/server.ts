// A web application that starts an export and shows its progress. docs/guides/progress.md explains how to run it.

import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { setTimeout } from "node:timers/promises";
import { defineJob, Muster } from "muster-jobs";

const port = Number(process.env.PORT ?? 8080);
/** The nodes as a browser reaches them. */
const address = (process.env.MUSTER_ADDRESS ?? "http://127.0.0.1:7001")
  .split(",")
  .map((node) => (node.includes("://") ? node : `http://${node}`));
const page = readFileSync(new URL("../../progress/index.html", import.meta.url));
const helper = readFileSync(new URL(import.meta.resolve("muster-jobs/browser")));

const muster = new Muster();
const exportOrders = defineJob<{ pages: number }, void>("orders.export");
/** Each visitor's latest export, by session cookie. A real application stores the job id with the user in its database. */
const latestExport = new Map<string, string>();

async function respond(request: IncomingMessage, response: ServerResponse): Promise<unknown> {
  const send = (type: string, body: string | Buffer) => response.writeHead(200, { "content-type": type }).end(body);
  const session = /\bsession=([\w-]+)/.exec(request.headers.cookie ?? "")?.[1] ?? randomUUID();
  response.setHeader("set-cookie", `session=${session}; HttpOnly; SameSite=Strict`);
  switch (`${request.method} ${request.url}`) {
    case "GET /":
      return send("text/html; charset=utf-8", page);
    case "GET /muster-browser.js":
      return send("text/javascript", helper);
    case "POST /export":
      latestExport.set(session, (await muster.enqueue(exportOrders, { pages: 60 })).id);
      return response.writeHead(204).end();
    case "POST /export/token": {
      // Anyone who has a token can use it, so create one only for the job's owner.
      const id = latestExport.get(session);
      if (id === undefined) return response.writeHead(404).end();
      const { token } = await muster.job(id).watchToken({ ttl: "5m", allowCancel: true });
      return send("application/json", JSON.stringify({ address, token }));
    }
    default:
      return response.writeHead(404).end();
  }
}

const server = createServer((request, response) => {
  respond(request, response).catch((error: unknown) => {
    console.error(error);
    response.writeHead(503).end();
  });
}).listen(port, "127.0.0.1", () => console.log(`Open http://127.0.0.1:${port}`));

await muster
  .worker()
  .handle(exportOrders, async ({ pages }, { progress, signal }) => {
    for (let done = 1; done <= pages; done++) {
      await setTimeout(500, undefined, { signal });
      progress(done, pages, { unit: "pages" });
    }
  })
  .run();
server.close();
