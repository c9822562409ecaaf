import * as check from "../core/check.js";
import type { Duration } from "../core/check.js";
import { InvalidArgumentError } from "../core/errors.js";
import { DAY, SECOND } from "../core/time.js";
import { type CatchUpJson, type ScheduleJson, ScheduleService } from "../gen/muster/v1/schedules_pb.js";
import { parseDuration } from "../net/http.js";
import { EnqueuedJob } from "./handle.js";
import { date } from "./info.js";
import type { JobRequest } from "./job.js";
import { type Scope, SpecBuilder } from "./scope.js";

/** Which missed ticks run late. */
export type CatchUp = { policy: "none" } | { policy: "last"; within?: Duration } | { policy: "all"; max: number };

export type ScheduleOptions = ({ cron: string; every?: never } | { every: Duration; cron?: never }) & {
  /** An IANA time zone. Default: UTC. */
  zone?: string;
  startsAt?: Date;
  endsAt?: Date;
  /** Each tick is delayed by up to this much. */
  jitter?: Duration;
  /** Calendars on whose days the schedule does not run. */
  except?: readonly string[];
  /** The policy for a tick while the previous run has not finished. Default: `skip`. */
  overlap?: "skip" | "bufferOne" | "bufferAll" | "cancelRunning" | "allow";
  /** Default: the last missed tick, if it is at most an hour old. */
  catchUp?: CatchUp;
};

export interface ScheduleInfo {
  name: string;
  kind: string;
  cron: string | undefined;
  /** The interval in milliseconds. */
  every: number | undefined;
  zone: string;
  paused: boolean;
  next: Date | undefined;
}

const OVERLAP = {
  skip: "OVERLAP_POLICY_SKIP",
  bufferOne: "OVERLAP_POLICY_BUFFER_ONE",
  bufferAll: "OVERLAP_POLICY_BUFFER_ALL",
  cancelRunning: "OVERLAP_POLICY_CANCEL_RUNNING",
  allow: "OVERLAP_POLICY_ALLOW",
} as const;

function catchUp(field: string, value: CatchUp): CatchUpJson {
  const known = check.choice(`${field}.policy`, check.object(field, value).policy, {
    none: [],
    last: ["within"],
    all: ["max"],
  });
  check.options(field, value, ["policy", ...known]);
  if (value.policy === "none") return { policy: "POLICY_NONE" };
  if (value.policy === "all") return { policy: "POLICY_ALL", max: check.integer(`${field}.max`, value.max, 1, 1000) };
  return { policy: "POLICY_LAST", within: check.optional(check.duration, `${field}.within`, value.within, 1) };
}

function scheduleInfo(schedule: ScheduleJson = {}): ScheduleInfo {
  const { name = "", job, cron, every, zone = "UTC", paused = false, next } = schedule;
  return { name, kind: job?.kind ?? "", cron, every: parseDuration(every), zone, paused, next: date(next) };
}

/** Cron and interval schedules. */
export class Schedules {
  readonly #scope: Scope;

  /** @internal */
  constructor(scope: Scope) {
    this.#scope = scope;
  }

  /** Creates or replaces a schedule. It is safe to call at every start of an application. */
  async set(name: string, job: JobRequest, options: ScheduleOptions): Promise<ScheduleInfo> {
    check.options("options", options, [
      "cron",
      "every",
      "zone",
      "startsAt",
      "endsAt",
      "jitter",
      "except",
      "overlap",
      "catchUp",
    ]);
    if ((options.cron === undefined) === (options.every === undefined)) {
      throw new InvalidArgumentError("options", "expected exactly one of cron and every");
    }
    const builder = new SpecBuilder(this.#scope);
    const schedule: ScheduleJson = {
      name: check.name("name", name),
      cron: check.optional(check.text, "cron", options.cron, 1024, 1),
      every: check.optional(check.duration, "every", options.every, SECOND, 366 * DAY),
      zone: check.optional(check.text, "zone", options.zone, 128),
      startsAt: check.optional(check.timestamp, "startsAt", options.startsAt),
      endsAt: check.optional(check.timestamp, "endsAt", options.endsAt),
      jitter: check.optional(check.duration, "jitter", options.jitter, 0, DAY),
      except: check.list("except", options.except ?? [], 8).map((calendar) => check.name("except", calendar)),
      overlap: options.overlap === undefined ? undefined : check.choice("overlap", options.overlap, OVERLAP),
      catchUp: check.optional(catchUp, "catchUp", options.catchUp),
      job: builder.nested(job, "a schedule", name),
    };
    await builder.pending;
    return scheduleInfo(
      (await this.#scope.call(ScheduleService.method.updateSchedule, { schedule, createMissing: true })).schedule,
    );
  }

  async get(name: string): Promise<ScheduleInfo> {
    return scheduleInfo(
      (await this.#scope.call(ScheduleService.method.getSchedule, { name: check.name("name", name) })).schedule,
    );
  }

  async *list(): AsyncGenerator<ScheduleInfo, void> {
    let after: string | undefined;
    do {
      const { schedules = [], more } = await this.#scope.call(ScheduleService.method.listSchedules, { after });
      yield* schedules.map((schedule) => scheduleInfo(schedule));
      after = more ? schedules.at(-1)?.name : undefined;
    } while (after !== undefined);
  }

  async delete(name: string): Promise<void> {
    await this.#scope.call(ScheduleService.method.deleteSchedule, { name: check.name("name", name) });
  }

  async pause(name: string, note = ""): Promise<void> {
    await this.#scope.call(ScheduleService.method.pauseSchedule, {
      name: check.name("name", name),
      note: check.text("note", note, 1024),
    });
  }

  async resume(name: string): Promise<void> {
    await this.#scope.call(ScheduleService.method.resumeSchedule, { name: check.name("name", name) });
  }

  /** Enqueues the schedule's job now. */
  async trigger(name: string): Promise<EnqueuedJob> {
    const { job = {} } = await this.#scope.call(ScheduleService.method.triggerSchedule, {
      name: check.name("name", name),
    });
    return new EnqueuedJob(this.#scope, job);
  }
}
