// Limits the main thread of a node to a share of a core, without any privileges. The node loads
// this module with `node --import`. After each piece of work, the thread blocks in proportion to
// the CPU time that it has used, so the node behaves as on a slower processor of its own.

import { isMainThread } from 'node:worker_threads';

const VARIABLE = 'BENCH_PROCESSOR_SHARE';
const INTERVAL_MS = 10;
/** A longer pause is divided, so that a garbage collection does not make the node seem down. */
const PAUSE_MS_MAX = 200;

/** Returns the options of startCluster() for nodes that limitProcessor() can slow down. */
export function withProcessorShare(share: number) {
  return { runtimeFlags: ['--import', import.meta.url], env: { [VARIABLE]: `${share}` } };
}

/** Starts the limit of a node. Until then it runs at full speed, so that it starts quickly. */
export function limitProcessor({ pid }: { readonly pid: number | undefined }): void {
  process.kill(pid as number, 'SIGURG');
}

function readCpuMs(): number {
  // Node.js 22.18 reports only the time of the whole process.
  const { user, system } = process.threadCpuUsage?.() ?? process.cpuUsage();
  return (user + system) / 1_000;
}

function throttle(share: number): void {
  const cell = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  let chargedMs = readCpuMs();
  let owedMs = 0;
  const timer = setInterval(() => {
    const usedMs = readCpuMs();
    owedMs += (usedMs - chargedMs) * (1 / share - 1);
    chargedMs = usedMs;
    if (owedMs < 1) return;
    const startMs = performance.now();
    Atomics.wait(cell, 0, 0, Math.min(owedMs, PAUSE_MS_MAX));
    owedMs -= performance.now() - startMs;
  }, INTERVAL_MS);
  timer.unref();
}

const share = process.env[VARIABLE];
if (isMainThread && share !== undefined) process.once('SIGURG', () => throttle(Number(share)));
