// A cluster under load to look at: `scripts/dashboard load`.

import { start } from './cluster';
import { handlers, prepare, produce, stage } from './load';

const cluster = await start(process.argv[2] ?? 'muster', handlers);
await prepare(cluster);
await stage(cluster);
const end = produce(cluster, 40);
console.log(cluster.url);
process.once('SIGINT', async () => {
  await end();
  await cluster.stop();
});
