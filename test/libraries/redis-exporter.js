// prometheus-redis-exporter: exports the metrics of a node to Prometheus without errors.

import { match } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { urls } from './cluster.js';
import { freePort, untilAnswered } from './served-page.js';

const address = `127.0.0.1:${await freePort()}`;
const flags = ['-redis.addr', urls[0], '-web.listen-address', address];
const child = spawn('prometheus-redis-exporter', flags, { stdio: 'ignore' });
process.on('exit', () => child.kill());
const page = await (await untilAnswered(`http://${address}/metrics`)).text();
match(page, /^redis_up 1$/m);
match(page, /^redis_exporter_last_scrape_error\{err=""\} 0$/m);
match(page, /^redis_db_keys\{db="db0"\} \d+$/m);
child.kill();
