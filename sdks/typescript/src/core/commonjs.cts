// Operations that need `require` or `__dirname`. This file is CommonJS in both builds of the package.

export = {
  /** The directory of this file. */
  directory: (): string => __dirname,

  /** The application's `@opentelemetry/api`. Bundlers tolerate a missing module inside a `try` block. */
  loadOpenTelemetry(): unknown {
    try {
      return require("@opentelemetry/api");
    } catch {
      return undefined;
    }
  },
};
