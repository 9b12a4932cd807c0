import { deepEqual, equal, match } from 'node:assert/strict';
import { mkdtemp, open, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { openPageCache } from './page-cache.ts';
import { findReadPath } from './read-path.ts';

test('cached bytes are read, and a short or failed read is declined', async (t) => {
  const pageCache = openPageCache();
  equal(pageCache !== undefined, process.platform === 'linux', 'the calls are bound on Linux');
  if (pageCache === undefined) return;
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-page-cache-'));
  const file = await open(join(directory, 'a'), 'w+');
  t.after(() => file.close().then(() => rm(directory, { recursive: true })));
  await file.write('abcdef');
  const memory = Buffer.from('......');
  const isRead = pageCache.read(file.fd, memory.subarray(1, 4), 2);
  // Some file systems, such as tmpfs, cannot read without waiting.
  const expected = pageCache.supports(file.fd) ? [true, '.cde..'] : [false, '......'];
  deepEqual([isRead, `${memory}`], expected);
  equal(pageCache.read(file.fd, memory, 2), false);
  equal(pageCache.read(-1, memory, 0), false);
  equal(pageCache.supports(-1), false);
  equal((await findReadPath(directory)).way !== 'thread-pool', isRead);
  match(JSON.stringify(await findReadPath('/proc/self')), /thread-pool.*file system/);
  // A hole has no pages until it is read.
  await file.truncate(1 << 20);
  equal(pageCache.has(file.fd, 1 << 19, 3), false);
  equal(pageCache.has(file.fd, 2, 1 << 19), false);
  equal(pageCache.has(-1, 2, 3), false);
});
