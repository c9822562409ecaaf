// The middleware and the handler of an attempt, as a stack whose calls can be settled from outside. A suspended handler
// never returns, but the middleware around it must.

interface Layer {
  resolve(value: unknown): void;
  reject(error: unknown): void;
}

export class Layers {
  /** The layers that have not returned, outermost first. */
  readonly #active: Layer[] = [];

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

  /** Makes the innermost layer throw `error`, or else return `undefined`. Returns false if all layers have returned. */
  release(error: Error | undefined): boolean {
    const layer = this.#active.pop();
    if (error) layer?.reject(error);
    else layer?.resolve(undefined);
    return layer !== undefined;
  }

  #leave(layer: Layer): Layer {
    const index = this.#active.lastIndexOf(layer);
    if (index >= 0) this.#active.splice(index, 1);
    return layer;
  }
}
