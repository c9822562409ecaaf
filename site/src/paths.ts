// Maps the repository's files to the site's pages. The site has the same layout, so relative links stay valid.

import { statSync } from "node:fs";
import { join, posix } from "node:path";
import { fileURLToPath } from "node:url";

export const ROOT = fileURLToPath(new URL("../..", import.meta.url));
export const PROTOS = "proto/muster/v1";

export const isImage = (path: string): boolean => /\.(svg|webp|png)$/.test(path);
export const isDirectory = (path: string): boolean => statSync(join(ROOT, path)).isDirectory();

/** Returns the Markdown file that shows a file or directory of the repository. Throws if there is no such path. */
export function pageOf(path: string): string {
  if (isDirectory(path)) return posix.join(path, "files.md");
  if (path.endsWith(".md")) return path.replace(/(^|\/)README\.md$/, "$1index.md");
  // VitePress would take `.html` for the extension of the page itself.
  return `${path.replace(/\.html$/, "-html")}.md`;
}
