// Derives the navigation from the table of contents in docs/README.md.

import { readFileSync } from "node:fs";
import { join, posix } from "node:path";
import type { DefaultTheme } from "vitepress";
import { protoFiles, titleOf } from "./api.ts";
import { pageOf, PROTOS, ROOT } from "./paths.ts";

function item(text: string, target: string): DefaultTheme.SidebarItem {
  const [path = "", anchor] = target.split("#");
  const link = `/${pageOf(path)}${anchor ? `#${anchor}` : ""}`;
  if (path !== PROTOS) return { text, link };
  const items = protoFiles().map((file) => item(titleOf(file), `${PROTOS}/${file}`));
  return { text, link, items, collapsed: true };
}

export function sidebar(): DefaultTheme.SidebarItem[] {
  const index = readFileSync(join(ROOT, "docs/README.md"), "utf8");
  const contents = index.slice(index.indexOf("## Contents"), index.indexOf("## Features"));
  return [...contents.matchAll(/^\| ([^|]+) \| (.*\]\(.*) \|$/gm)].map(([, text, pages = ""], position) => ({
    text,
    collapsed: position > 0,
    items: [...pages.matchAll(/\[([^\]]+)\]\(([^)]+)\)/g)].map(([, title = "", target = ""]) =>
      item(title, posix.join("docs", target)),
    ),
  }));
}
