// Tests the built site: its links, and its use in Chromium without a network.

import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { fileURLToPath } from "node:url";
import { chromium } from "playwright-core";
import { preview } from "vite";

const DIST = fileURLToPath(new URL("../dist", import.meta.url));
const read = (file) => readFileSync(join(DIST, file), "utf8");
const PAGES = readdirSync(DIST, { recursive: true }).filter((file) => file.endsWith(".html"));

let browser, server, origin;

before(async () => {
  const executablePath = process.env.MUSTER_CHROMIUM;
  assert.ok(executablePath, "MUSTER_CHROMIUM must be the path of Chromium or Chrome");
  browser = await chromium.launch({ executablePath, args: ["--disable-gpu", "--disable-quic"], timeout: 120_000 });
  server = await preview({ appType: "mpa", build: { outDir: DIST }, preview: { host: "127.0.0.1", port: 0 } });
  origin = server.resolvedUrls.local[0];
});

after(() => Promise.all([browser.close(), server.close()]));

/** Opens a page. The test fails if the page throws an error or requests anything from another origin. */
async function open(t, path, options = {}) {
  const context = await browser.newContext({ viewport: { width: 1400, height: 900 }, ...options });
  const problems = [];
  t.after(async () => {
    await context.close();
    assert.deepEqual(problems, []);
  });
  await context.route(
    (url) => !url.href.startsWith(origin),
    (route) => {
      problems.push(`requested ${route.request().url()}`);
      return route.abort();
    },
  );
  const page = await context.newPage();
  page.setDefaultTimeout(120_000);
  page.on("pageerror", (error) => problems.push(error.message));
  await visit(page, path);
  return page;
}

async function visit(page, path) {
  await page.goto(origin + path);
  await page.waitForFunction(() => "__vue_app__" in document.querySelector("#app"));
}

test("every link and image leads to an existing file and anchor", () => {
  const html = new Map(PAGES.map((page) => [`/${page}`, read(page)]));
  const broken = [];
  let checked = 0;
  for (const [page, text] of html) {
    for (const [, link] of text.matchAll(/<(?:a|img|source) [^>]*?(?:href|src|srcset)="(?![a-z]+:)([^"]+)"/g)) {
      const { pathname, hash } = new URL(link, `file://${page}`);
      const file = decodeURIComponent(pathname).replace(/\/$/, "/index.html");
      const anchor = decodeURIComponent(hash.slice(1));
      const exists = anchor ? html.get(file)?.includes(` id="${anchor}"`) : existsSync(join(DIST, file));
      if (!exists) broken.push(`${page}: ${link}`);
      checked++;
    }
  }
  assert.ok(checked > 1_000, `only ${checked} links were found`);
  assert.deepEqual(broken, []);
});

test("the navigation lists every page of the manual except the decision records", async (t) => {
  const page = await open(t, "docs/");
  const links = await page.locator(".VPSidebar a").evaluateAll((links) => links.map((link) => link.pathname));
  const listed = new Set(links.map((path) => path.replace(/\/$/, "/index.html").slice(1)));
  const missing = PAGES.filter((path) => /^docs\/.*\//.test(path) && !path.includes("/adr/") && !listed.has(path));
  assert.deepEqual(missing, []);
});

test("a search finds guides, commands and API fields", async (t) => {
  const page = await open(t, "");
  for (const [query, expected] of [
    ["debounce", "/docs/guides/unique-jobs.html"],
    ["dead letter queue", "/docs/guides/dead-jobs.html"],
    ["graceful shutdown", "/docs/guides/production.html#stop-a-worker"],
    ["delayed job", "/docs/guides/enqueueing.html#run-a-job-later"],
    ["periodic task", "/docs/guides/schedules.html"],
    ["stop-backfill", "/docs/reference/commands.html#muster-schedule-stop-backfill"],
    ["retryObstacle", "/proto/muster/v1/batches.proto.html#getbatch"],
  ]) {
    await page.getByRole("button", { name: "Search" }).click();
    await page.getByRole("searchbox").fill(query);
    await page.locator(`.VPLocalSearchBox a[href^="${expected}"]`).first().click();
    await page.waitForURL((url) => (url.pathname + url.hash).startsWith(expected));
  }
});

test("the chosen language applies to all examples, other pages and later visits", async (t) => {
  const page = await open(t, "docs/guides/enqueueing.html");
  const shown = async () => {
    const blocks = await page.locator(".examples span.lang").evaluateAll((labels) => {
      return labels.filter((label) => label.checkVisibility()).map((label) => label.textContent);
    });
    return [...new Set(blocks)];
  };
  assert.deepEqual(await shown(), ["python"]);

  const tab = page.getByRole("button", { name: "Rust" }).nth(2);
  await tab.scrollIntoViewIfNeeded();
  const { y } = await tab.boundingBox();
  await tab.click();
  assert.deepEqual(await shown(), ["rust"]);
  assert.ok(Math.abs((await tab.boundingBox()).y - y) < 2, "the tab has moved");

  await visit(page, "docs/guides/batches.html");
  assert.deepEqual(await shown(), ["rust"]);
  // This page has no Rust example.
  await visit(page, "docs/guides/outbox.html");
  assert.deepEqual(await shown(), ["python"]);
});

test("dark mode follows the system, can be switched off, and applies to diagrams", async (t) => {
  const page = await open(t, "docs/start/concepts.html", { colorScheme: "dark" });
  const background = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
  await page.locator(".diagram svg[id$='-true']").nth(1).waitFor();
  assert.notEqual(await background(), "rgb(255, 255, 255)");
  await page.getByRole("switch").first().click();
  await page.locator(".diagram svg[id$='-false']").nth(1).waitFor();
  assert.equal(await background(), "rgb(255, 255, 255)");
});

test("on a phone, pages fit the screen and the menu opens", async (t) => {
  const page = await open(t, "", { viewport: { width: 360, height: 740 } });
  for (const path of [
    "",
    "docs/",
    "docs/reference/commands.html",
    "proto/muster/v1/jobs.proto.html",
    "docs/guides/steps.html",
  ]) {
    await visit(page, path);
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360, path);
  }
  await page.getByRole("button", { name: "Menu" }).click();
  await page.locator(".VPSidebar").getByRole("link", { name: "Retries" }).click();
  await page.getByRole("heading", { name: "Retries", level: 1 }).waitFor();
});
