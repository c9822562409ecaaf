// An application that runs the worker in its own process.

import worker from "./faulty.js";

if (process.env.CATCH) process.on("uncaughtException", (error) => console.log(`caught ${error.message}`));
await worker.run();
