// The system calls for batched reads, for which the C library has no functions, and the check that
// they do not kill this process.
//
// SystemCallFilter= of systemd kills a process for a forbidden call, unlike the filters of
// container runtimes. Most other hardening options of systemd install seccomp filters too, which
// allow these calls. A process cannot read its filters, so a child process inherits them and tries
// the calls.

import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { withoutNodeOptions } from '../inherited-options.ts';

export const SYSTEM_CALLS = {
  cachestat: 451n,
  ...(process.arch === 'arm64'
    ? { io_setup: 0n, io_destroy: 1n, io_submit: 2n, io_getevents: 4n }
    : { io_setup: 206n, io_destroy: 207n, io_submit: 209n, io_getevents: 208n }),
};

/** The child takes about 50 ms, but hangs if a filter kills only its main thread. */
const TRIAL_TIMEOUT_MS = 10_000;
const SURVIVED = 'survived';
/**
 * Prints the name of each call, and then makes it with invalid arguments. PR_SET_DUMPABLE (4)
 * prevents a core dump.
 */
const TRIAL = `
  const { writeSync } = require('node:fs');
  const { prctl, syscall } = require('node:ffi').dlopen(null, {
    prctl: { arguments: ['int32', 'int64'], return: 'int32' },
    syscall: { arguments: Array(6).fill('int64'), return: 'int64' },
  }).functions;
  prctl(4, 0n);
  for (const call of process.argv.slice(1)) {
    const [name, number] = call.split('=');
    writeSync(1, ' ' + name);
    syscall(BigInt(number), -1n, 0n, 0n, 0n, 0n);
  }
  writeSync(1, ' ${SURVIVED}');`;

let checked: { readonly danger: string | undefined } | undefined;

/** Returns why this process must not make the calls, or undefined if it may. */
export function findSeccompDanger(): string | undefined {
  checked ??= { danger: mayHaveSystemdFilter() ? tryCallsInChild() : undefined };
  return checked.danger;
}

function mayHaveSystemdFilter(): boolean {
  if (process.env.INVOCATION_ID === undefined) return false;
  try {
    return !/^Seccomp:\s+0$/m.test(readFileSync('/proc/self/status', 'latin1'));
  } catch {
    return true;
  }
}

function tryCallsInChild(): string | undefined {
  const flags = ['--experimental-ffi'].filter((flag) =>
    process.allowedNodeEnvironmentFlags.has(flag),
  );
  const calls = Object.entries(SYSTEM_CALLS).map(([name, number]) => `${name}=${number}`);
  const { stdout } = spawnSync(process.execPath, [...flags, '--eval', TRIAL, ...calls], {
    env: withoutNodeOptions(process.env),
    stdio: ['ignore', 'pipe', 'ignore'],
    timeout: TRIAL_TIMEOUT_MS,
    killSignal: 'SIGKILL',
  });
  // There is no output if the child could not be started.
  const last = stdout?.toString().split(' ').at(-1);
  if (last === SURVIVED) return undefined;
  return last
    ? `the seccomp filter of the service kills a process that calls ${last}()`
    : 'the service has a seccomp filter, and the child process that tests it has failed';
}
