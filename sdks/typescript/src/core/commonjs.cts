// Operations that need `require` or `__dirname`. This file is CommonJS in both builds of the package.

export = {
  /** The directory of this file. */
  directory: (): string => __dirname,

  /** Whether a debugger can attach to this process. Node.js can be built without that module. */
  isDebugging: (): boolean => process.features.inspector && require("node:inspector").url() !== undefined,

  /** The application's `@opentelemetry/api`. Bundlers tolerate a missing module inside a `try` block. */
  loadOpenTelemetry(): unknown {
    try {
      return require("@opentelemetry/api");
    } catch {
      return undefined;
    }
  },
};
