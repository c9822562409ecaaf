// A Cloudflare Worker whose requests share one client.

import { defineJob, Muster } from "muster-jobs";

const muster = new Muster({ timeout: "60s" });
const echo = defineJob("echo");

export default {
  async fetch(request) {
    const input = { path: new URL(request.url).pathname, id: 1234567890123456789n };
    const job = await muster.enqueue(echo, input);
    const { path, id } = await job.result({ timeout: "60s" });
    return new Response(`${path} ${id}`);
  },
};
