// Producers and workers both import this file. It contains no handlers.

import { defineJob } from "muster-jobs";
import { z } from "zod";

export const sendReceipt = defineJob("receipt.send", {
  input: z.object({ order: z.number(), payment: z.string() }),
  queue: "mail",
  maxAttempts: 5,
});

export const charge = defineJob("order.charge", {
  input: z.object({ order: z.number(), cents: z.number().int() }),
  output: z.string(),
  timeout: "2m",
});
