// Reserves ports for the tests of the SDK and the dashboard, with the same protocol as the Rust and Python tests.

import { randomInt } from "node:crypto";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { createServer } from "node:net";

/**
 * Returns a port below the ephemeral range, so that no outgoing connection takes it while a node restarts. The UDP port
 * of the same number stays bound as a lock, so that no other test chooses the port while nothing listens on it.
 *
 * @returns {Promise<number>}
 */
export async function freePort() {
  for (let attempt = 0; attempt < 1000; attempt++) {
    // Browsers and `fetch` block port 10080.
    const port = randomInt(10_100, 32_000);
    const lock = createSocket("udp4").unref();
    try {
      await once(lock.bind(port, "127.0.0.1"), "listening");
      const probe = createServer();
      await once(probe.listen(port, "127.0.0.1"), "listening");
      await once(probe.close(), "close");
      return port;
    } catch (error) {
      lock.close();
      if (error.code !== "EADDRINUSE") throw error;
    }
  }
  throw new Error("Found no free port from 10100 to 31999");
}
