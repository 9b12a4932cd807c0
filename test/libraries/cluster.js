// The cluster that test/clients/libraries.release.test.ts has started for the programs in this
// folder.

import { rejects } from 'node:assert/strict';
import { once } from 'node:events';

const { KVORUM_PORTS = '7001,7002,7003', KVORUM_HTTP_PORTS = '8001,8002,8003' } = process.env;

/** The Redis protocol port of each node. */
export const ports = KVORUM_PORTS.split(',').map(Number);
export const urls = ports.map((port) => `redis://127.0.0.1:${port}`);
export const httpUrls = KVORUM_HTTP_PORTS.split(',').map((port) => `http://127.0.0.1:${port}`);

/** Kills the last node with SIGKILL, and starts it again when `work` is done. */
export async function withoutLastNode(work) {
  await ask('kill');
  try {
    await work();
  } finally {
    await ask('restart');
  }
}

/**
 * Checks that a documented use of the library fails with an error that matches `pattern`, and adds
 * `what` to the library's row in docs/guides/clients.md. The test fails if that use starts to
 * work.
 */
export async function unsupported(what, pattern, use) {
  await rejects(async () => use(), pattern, what);
  await listAsUnsupported(what);
}

/** Adds `what` to the library's row, for a use that fails only on some shapes of cluster. */
export async function listAsUnsupported(what) {
  await ask({ unsupported: what });
}

async function ask(what) {
  process.send?.(what);
  if (process.connected) await once(process, 'message');
}
