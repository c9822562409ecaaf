import { Muster, Permanent } from "muster-jobs";
import { charge, sendReceipt } from "./jobs.js";

export default new Muster()
  .worker({ concurrency: 50, state: { shopName: "Example Shop" }, captureConsole: true })
  .handle(charge, async ({ order, cents }, { step, onSuccess }) => {
    if (cents <= 0) throw new Permanent("There is nothing to charge");
    // A retry skips this step once its result is stored.
    const payment = await step("pay", () => `payment-${order}`);
    onSuccess(sendReceipt, { order, payment });
    return payment;
  })
  .handle(sendReceipt, ({ order, payment }, { state }) => {
    console.log(`${state.shopName}: receipt for order ${order} (${payment})`);
  });
