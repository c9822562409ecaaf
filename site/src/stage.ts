// Writes the site's Markdown to `pages`: the manual, the API reference, and every file that one of them links to.

import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, posix } from "node:path";
import { apiPages } from "./api.ts";
import { isDirectory, isImage, pageOf, ROOT } from "./paths.ts";

const PAGES = join(ROOT, "site/pages");
const NOT_SEARCHED = "---\nsearch: false\n---\n";
/** Matches a code block, or captures the relative target of a link or of an image's `src` or `srcset`. */
const CODE_OR_LINK = /^ *```[^]*?^ *```|(?<=\]\(|src="|srcset=")(?![a-z]+:)([^)"#\s]+)/gm;
const LANGUAGES = new Set(["json", "proto", "py", "toml", "ts", "yaml"]);

function filesIn(directory: string): string[] {
  const args = ["ls-files", "-z", "--cached", "--others", "--exclude-standard", directory];
  return execFileSync("git", args, { cwd: ROOT, encoding: "utf8" }).split("\0").filter(Boolean);
}

function markdownOf(path: string): string {
  if (isDirectory(path)) {
    const links = filesIn(path).map((file) => posix.relative(path, file));
    return `${NOT_SEARCHED}# \`${path}\`\n\n${links.map((file) => `- [\`${file}\`](${file})`).join("\n")}`;
  }
  const text = readFileSync(join(ROOT, path), "utf8");
  if (path.endsWith(".md")) return text;
  const extension = posix.extname(path).slice(1);
  return `${NOT_SEARCHED}# \`${path}\`\n\n\`\`\`\`${LANGUAGES.has(extension) ? extension : "text"}\n${text}\`\`\`\`\n`;
}

rmSync(PAGES, { recursive: true, force: true });
const generated = apiPages();
// Iterating a set also visits the paths that the loop adds.
const paths = new Set(["README.md", ...filesIn("docs"), ...generated.keys()]);
for (const path of paths) {
  if (isImage(path)) {
    cpSync(join(ROOT, path), join(PAGES, path));
    continue;
  }
  const page = pageOf(path);
  const directory = posix.dirname(page);
  const markdown = generated.get(path) ?? markdownOf(path);
  const linked = markdown.replace(CODE_OR_LINK, (match: string, link: string | undefined) => {
    if (link === undefined) return match;
    const target = posix.join(directory, link).replace(/\/$/, "");
    paths.add(target);
    return `./${posix.relative(directory, isImage(target) ? target : pageOf(target))}`;
  });
  mkdirSync(dirname(join(PAGES, page)), { recursive: true });
  writeFileSync(join(PAGES, page), linked);
}
