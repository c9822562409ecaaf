// The compiler checks this file; it is never run.

import { defineJob, type JobContext, type ReceivedEvent } from "muster-jobs";

type Json = null | boolean | number | string | Json[] | { [key: string]: Json };
type Equal<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
declare function expectType<Expected>(): <Actual>(value: Actual, equal: Equal<Actual, Expected>) => void;
declare function valueOf<T>(): T;

interface Order {
  id: string & { brand: "order" };
  note?: string;
  lines: readonly [number, Order[]];
  extra: unknown;
}

declare class Receipt {
  total: number;
  print(): string;
}

export async function convertedTypes({ step }: JobContext): Promise<void> {
  expectType<string>()(await step("date", () => new Date()), true);
  expectType<string | undefined>()(await step("optional", valueOf<Date | undefined>), true);
  expectType<{ times: string[] }>()(await step("nested", async () => ({ times: [new Date()] })), true);
  expectType<{ total: number }>()(await step("instance", () => new Receipt()), true);
}

export async function unchangedTypes({ step }: JobContext): Promise<void> {
  expectType<number>()(await step("number", () => Math.random()), true);
  expectType<void>()(await step("nothing", async () => {}), true);
  expectType<Order>()(await step("interface", valueOf<Order>), true);
  expectType<Json>()(await step("recursive", valueOf<Json>), true);
  expectType<unknown>()(await step("unknown", valueOf<unknown>), true);
  expectType<ReturnType<typeof JSON.parse>>()(await step("any", () => JSON.parse("1")), true);
  expectType<string>()(await step<string>("explicit", () => "text"), true);
}

export function genericWrapper<T>(job: JobContext, run: () => Promise<T>): Promise<T> {
  return job.step("generic", run);
}

const invoice = defineJob<{ order: number }, string>("invoice");

export async function waits({
  call,
  gather,
  race,
  receive,
  sleepFor,
  start,
  step,
  waitFor,
}: JobContext): Promise<void> {
  expectType<string>()(await step("recorded", () => new Date(), { recordErrors: true }), true);
  expectType<string>()(await call("child", invoice, { order: 1 }), true);
  expectType<string>()(await start("child", invoice, { order: 1 }, { detach: true }).id, true);
  // @ts-expect-error The input has the wrong type.
  await call("child", invoice, { order: "1" });
  expectType<ReceivedEvent<number>>()(await receive<number>("signal"), true);
  expectType<ReceivedEvent | undefined>()(await receive("signal", { timeout: "1d" }), true);
  expectType<ReceivedEvent | undefined>()(await waitFor("event", { event: "paid", timeout: "1d" }), true);
  const child = start("child", invoice, { order: 1 });
  expectType<[string, void]>()(await gather([child, sleepFor("timer", 1)]), true);
  expectType<string[]>()(await gather([1, 2].map((order) => start(`child-${order}`, invoice, { order }))), true);
  expectType<[string, void]>()(await Promise.all([child, sleepFor("timer", 1)]), true);
  // @ts-expect-error Only waits have a position in the order of completion.
  await race([step("function", () => 1)]);

  const first = await race([child, receive("approval"), sleepFor("limit", "3d")]);
  if (first.name === "child") expectType<string>()(first.value, true);
  if (first.name === "approval") expectType<ReceivedEvent>()(first.value, true);
  const typed = await race([receive<number, "approval">("approval"), sleepFor("limit", "3d")]);
  if (typed.name !== "limit") expectType<ReceivedEvent<number>>()(typed.value, true);
}

export async function timedSteps(job: JobContext): Promise<void> {
  const aborted: boolean = await job.step("timed", (signal) => signal.aborted, { timeout: "1s", attempts: 2 });
  // @ts-expect-error Only a function with a timeout receives a signal.
  await job.step("untimed", (signal: AbortSignal) => signal.aborted === aborted);
}
