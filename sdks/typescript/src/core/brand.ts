const isInstance = Function.prototype[Symbol.hasInstance];

/**
 * Makes `instanceof` accept the instances of these classes from any copy of the package. Bundles and duplicated
 * dependencies load several copies. The keys name the classes, because a minifier changes their own names.
 */
export function brand(classes: Record<string, { prototype: Error }>): void {
  for (const [name, branded] of Object.entries(classes)) {
    const mark = Symbol.for(`muster-jobs.${name}`);
    Object.defineProperty(branded.prototype, mark, { value: true });
    Object.defineProperty(branded, Symbol.hasInstance, {
      value(this: object, value: unknown): boolean {
        // An application's subclass inherits this method.
        return this === branded ? mark in Object(value) : isInstance.call(this, value);
      },
    });
  }
}
