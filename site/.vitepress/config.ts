import { slug } from "github-slugger";
import { defineConfig } from "vitepress";
import { extendMarkdown } from "../src/markdown.ts";
import { PROTOS } from "../src/paths.ts";
import { sidebar } from "../src/sidebar.ts";

export default defineConfig({
  title: "Muster",
  description: "The manual of Muster, a replicated cluster for background jobs",
  base: process.env.MUSTER_MANUAL_BASE ?? "/",
  srcDir: "pages",
  outDir: "dist",
  // Stores the navigation once instead of in every page.
  metaChunk: true,
  ignoreDeadLinks: "localhostLinks",
  markdown: {
    // The same anchors as in a repository browser.
    anchor: { slugify: slug },
    attrs: { disable: true },
    config: extendMarkdown,
  },
  vite: { build: { chunkSizeWarningLimit: 4_000 } },
  themeConfig: {
    nav: [
      { text: "Manual", link: "/docs/" },
      { text: "Commands", link: "/docs/reference/commands" },
      { text: "API", link: `/${PROTOS}/files` },
      { text: "Changelog", link: "/CHANGELOG" },
    ],
    sidebar: sidebar(),
    outline: [2, 3],
    search: {
      provider: "local",
      options: {
        detailedView: true,
        miniSearch: {
          searchOptions: {
            combineWith: "AND",
            // Ranks the pages that explain a feature above those that only mention it.
            boostDocument: (id: string) => {
              if (/\/(guides|start|operations|security)\//.test(id)) return 2;
              return /CHANGELOG|\/internals\//.test(id) ? 0.3 : 1;
            },
          },
        },
      },
    },
  },
});
