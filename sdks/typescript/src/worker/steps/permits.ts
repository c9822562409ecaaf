/** Limits the number of calls that run at the same time. They start in order. */
export class Permits {
  readonly #waiting: (() => void)[] = [];

  constructor(private available: number) {}

  async run<T>(call: () => Promise<T>): Promise<T> {
    if (this.available > 0) this.available--;
    else await new Promise<void>((resolve) => this.#waiting.push(resolve));
    try {
      return await call();
    } finally {
      const next = this.#waiting.shift();
      if (next) next();
      else this.available++;
    }
  }
}
