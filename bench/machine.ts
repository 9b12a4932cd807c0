// Describes the machine and the measured program, as the conditions of a benchmark.

import { readFileSync, statfsSync } from 'node:fs';
import { cpus, loadavg, release, tmpdir, totalmem, type } from 'node:os';

const GIB = 1024 ** 3;
/** The file system type that Linux reports for tmpfs. */
const TMPFS = 0x0102_1994;
/**
 * The load average, read once at startup because later values include the load of the benchmarks
 * themselves.
 */
const LOAD_AT_START = (loadavg()[0] as number).toFixed(1);

/** For example `8 × Processor X, 24 GiB, Linux 6.1, Node.js 26.10.0, Kvorum 0.4.0, …`. */
export function describeMachine(): string {
  const processors = cpus();
  return [
    `${processors.length} × ${processors[0]?.model.trim() ?? 'unknown processor'}`,
    `${Math.round(totalmem() / GIB)} GiB`,
    `${type()} ${release()}`,
    `Node.js ${process.versions.node}`,
    `Kvorum ${describeProgram()}`,
    `load average ${LOAD_AT_START} at the start`,
    ...(statfsSync(tmpdir()).type === TMPFS ? ['data on tmpfs, where a sync costs nothing'] : []),
  ].join(', ');
}

function describeProgram(): string {
  const program = process.env.KVORUM_BENCH_PROGRAM;
  if (program !== undefined) return `from ${program}`;
  const manifest = readFileSync(new URL('../package.json', import.meta.url), 'utf8');
  const { version } = JSON.parse(manifest) as { version: string };
  return version;
}
