// Builds the pages into ../built, from where the crate embeds them.
//
//   node build.mjs               builds them
//   node build.mjs watch [URL]   serves them with each change at once; calls go to the node at URL

import { createHash } from 'node:crypto';
import { cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer, request } from 'node:http';
import { context } from 'esbuild';

const BUILT = new URL('../built/', import.meta.url).pathname;
process.chdir(new URL('.', import.meta.url).pathname);

/** What a test of the crate compares, so that old pages are noticed without Node.js. */
const sources = () => {
  const below = readdirSync('src', { recursive: true, withFileTypes: true });
  const files = below.filter((entry) => entry.isFile()).map((entry) => `${entry.parentPath}/${entry.name}`);
  const hash = createHash('sha256');
  for (const name of [...files, 'build.mjs', 'package-lock.json'].sort()) {
    const content = readFileSync(name);
    hash.update(`${name} ${content.length}\n`).update(content);
  }
  return hash.digest('hex');
};

const bundle = await context({
  absWorkingDir: process.cwd(),
  entryPoints: ['src/app.tsx', 'src/app.css'],
  entryNames: '[name]',
  outdir: BUILT,
  bundle: true,
  minify: true,
  format: 'iife',
  target: ['es2022', 'chrome123', 'firefox120', 'safari17.5'],
  jsx: 'automatic',
  jsxImportSource: 'preact',
  banner: { js: '/* With Preact and its signals: licences.txt */' },
});

const build = async () => {
  await bundle.rebuild();
  for (const name of ['index.html', 'icon.svg']) cpSync(`src/${name}`, BUILT + name);
  const parts = ['preact', '@preact/signals', '@preact/signals-core'];
  const licences = parts.map((name) => `${name}\n\n${readFileSync(`node_modules/${name}/LICENSE`, 'utf8')}`);
  writeFileSync(`${BUILT}licences.txt`, licences.join('\n'));
  writeFileSync(`${BUILT}sources.sha256`, `${sources()}\n`);
};

/** Files by their names in addresses; all else is a page, or a call for a node. */
const serve = (node) => {
  const KINDS = { js: 'text/javascript', css: 'text/css', svg: 'image/svg+xml' };
  const server = createServer(async (asked, answer) => {
    const path = new URL(asked.url ?? '/', 'http://localhost').pathname;
    if (asked.method === 'POST') {
      const { method, headers } = asked;
      const call = request(new URL(asked.url, node), { method, headers }, (given) => {
        answer.writeHead(given.statusCode, given.headers);
        given.pipe(answer);
      });
      call.on('error', () => answer.destroy());
      answer.on('close', () => call.destroy());
      asked.pipe(call);
      return;
    }
    const [, name, end] = path.match(/^\/assets\/(\w+\.(\w+))$/) ?? [];
    // esbuild has printed what is wrong; the next change may mend it.
    if (!name) await build().catch(() => undefined);
    answer.setHeader('content-type', name ? KINDS[end] : 'text/html; charset=utf-8');
    answer.end(readFileSync(BUILT + (name ?? 'index.html')));
  });
  server.listen(7800, '127.0.0.1', () => console.log(`http://127.0.0.1:7800 shows ${node}`));
};

await build();
if (process.argv[2] === 'watch') serve(process.argv[3] ?? 'http://127.0.0.1:7001');
else await bundle.dispose();
