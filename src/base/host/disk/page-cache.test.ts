import { deepEqual, equal, match } from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtemp, open, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { openPageCache } from './page-cache.ts';
import { findReadPath } from './read-path.ts';
import { SYSTEM_CALLS } from './system-calls.ts';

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

const SECCOMP_ACTIONS = { refuse: 0x50001, kill: 0x80000000 };

/** Returns the read path of a process of systemd whose seccomp filter acts on one system call. */
function findPathUnderFilter(call: bigint, action: keyof typeof SECCOMP_ACTIONS): string {
  // Four rules of BPF load the number of the call, compare it, act, and allow.
  const rules = [0x20, 0, 0x01000015, call, 6, SECCOMP_ACTIONS[action], 6, 0x7fff0000];
  const script = `
    const ffi = (await import('./ffi.ts')).loadFfi();
    const signature = { arguments: Array(5).fill('int64'), return: 'int32' };
    const { prctl } = ffi.dlopen(null, { prctl: signature }).functions;
    const rules = new Uint32Array(new ArrayBuffer(32));
    rules.set([${rules}]);
    const program = new BigUint64Array(new ArrayBuffer(16));
    program.set([4n, ffi.getRawPointer(rules.buffer)]);
    prctl(38n, 1n, 0n, 0n, 0n);
    if (prctl(22n, 2n, ffi.getRawPointer(program.buffer), 0n, 0n) !== 0) process.exit(1);
    console.log(JSON.stringify(await (await import('./read-path.ts')).findReadPath('.')));`;
  const options = { cwd: import.meta.dirname, env: { ...process.env, INVOCATION_ID: '1' } };
  return String(
    execFileSync(process.execPath, ['--input-type=module', '-e', script], options),
  ).trim();
}

test('only a seccomp filter against their calls turns batched reads off', async () => {
  const unfiltered = await findReadPath(import.meta.dirname);
  if (unfiltered.way !== 'batched') return;
  const personality = process.arch === 'arm64' ? 92n : 135n;
  deepEqual(JSON.parse(findPathUnderFilter(personality, 'refuse')), unfiltered);
  const { cachestat, io_setup, io_submit } = SYSTEM_CALLS;
  match(findPathUnderFilter(cachestat, 'kill'), /kills a process that calls cachestat\(\)/);
  match(findPathUnderFilter(io_submit, 'kill'), /kills a process that calls io_submit\(\)/);
  match(findPathUnderFilter(io_setup, 'refuse'), /the system refuses io_setup\(\)/);
});
