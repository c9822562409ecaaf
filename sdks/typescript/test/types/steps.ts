// The compiler checks this file; it is never run.

import type { JobContext } from "muster-jobs";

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
