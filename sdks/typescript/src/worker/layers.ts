// The middleware and the handler of an attempt, as a stack whose calls can be settled from outside. A suspended handler
// never returns, but the middleware around it must.

interface Layer {
  resolve(value: unknown): void;
  reject(error: unknown): void;
}

export class Layers {
  /** The layers that have not returned, outermost first. */
  readonly #active: Layer[] = [];
  #hasJustReleased = false;

  get isActive(): boolean {
    return this.#active.length > 0;
  }

  /** Whether the running code is middleware that continues directly after a release. */
  get isUnwinding(): boolean {
    return this.#hasJustReleased && this.isActive;
  }

  /** Runs a layer. The promise settles when the layer does, or when it is released. */
  enter(run: () => Promise<unknown>): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const layer = { resolve, reject };
      this.#active.push(layer);
      run().then(
        (value) => this.#leave(layer).resolve(value),
        (error: unknown) => this.#leave(layer).reject(error),
      );
    });
  }

  /** Makes the innermost layer throw `error`, or else return `undefined`. */
  release(error: Error | undefined): void {
    const layer = this.#active.pop();
    if (error) layer?.reject(error);
    else layer?.resolve(undefined);
    this.#hasJustReleased = true;
    // A tick that a microtask requests runs after all other microtasks.
    queueMicrotask(() => process.nextTick(() => (this.#hasJustReleased = false)));
  }

  /** Makes the layer that is now innermost settle like `outcome`, unless it settles by itself first. */
  replace(outcome: Promise<unknown>): void {
    const layer = this.#active.at(-1);
    outcome.then(
      (value) => layer && this.#leave(layer).resolve(value),
      (error: unknown) => layer && this.#leave(layer).reject(error),
    );
  }

  #leave(layer: Layer): Layer {
    const index = this.#active.lastIndexOf(layer);
    if (index >= 0) this.#active.splice(index, 1);
    return layer;
  }
}
