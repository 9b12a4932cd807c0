// Runs one node on the real machine, with its Redis server and its HTTP server.
//
//   servers listen ("starting") → data directory, peers open → members respond: "ready"
//   SIGTERM: servers finish their requests → node closes → exit 0     second signal: exit at once
//   SIGTERM before the node is open: exit 0; the directory is as after a crash, which is safe
//
// A node that must rejoin its cluster (node/identity/) is closed and started again in this process.
//
// An uncaught error ends the process with exit code 1. A node in an unknown state is worse than one
// that restarts, and the restart is well tested.

import { messageOf } from '../base/errors.ts';
import type { NodeConfig } from '../config/node-config.ts';
import { NodeProcess } from '../daemon/node-process.ts';
import { fitCommandsToMemory } from '../datatypes/command-memory.ts';
import { governMainHeap } from '../host/heap-governor.ts';
import type { Log, LogFields } from '../host/host.ts';
import { nodeClock } from '../host/node-clock.ts';
import { nodeLog } from '../host/node-log.ts';
import { openSecurity } from '../host/security.ts';
import { onStopSignals } from '../host/stop-signals.ts';
import { EXIT, exitBySignal } from './exit-code.ts';
import { printData, printJson } from './output.ts';

export interface RunOptions {
  readonly asJson: boolean;
  /**
   * Whether to stop when the IPC channel to the parent closes, so that `kvorum dev` leaves no
   * orphans.
   */
  readonly stopsWithParent: boolean;
}

/** Resolves when a signal has stopped the node; rejects if it could not start. */
export async function runNode(config: NodeConfig, options: RunOptions): Promise<void> {
  governMainHeap(config.storage.memoryBytes);
  fitCommandsToMemory(config.storage.memoryBytes ?? Number.POSITIVE_INFINITY);
  const log = nodeLog({ node: config.member.name, level: config.logLevel });
  process.on('exit', () => log.flush());
  crashOnBugs(log);
  ignoreOutputErrors(log);
  const security = await openSecurity(config.security, { clock: nodeClock(), log });
  const stopped = untilStopped(log, options.stopsWithParent);
  let isAnnounced = false;
  try {
    for (;;) {
      const running = new NodeProcess(config, log, security);
      const ended = Promise.race([stopped, running.rejoinDue]);
      try {
        const isOpen = await Promise.race([running.open().then(() => true), stopped]);
        if (!isOpen) process.exit(EXIT.ok);
        await Promise.race([running.untilServing(), ended]);
        if (running.stage === 'serving' && !isAnnounced) {
          announce(config, options.asJson);
          isAnnounced = true;
        }
        await ended;
      } finally {
        await running.close();
      }
      const rejoin = await ended;
      if (rejoin === false) return;
      await running.beginRejoin(rejoin);
    }
  } finally {
    security.close();
  }
}

/**
 * Resolves to false at the first signal, or when the parent process has exited. A second signal
 * ends the process immediately.
 */
function untilStopped(log: Log, stopsWithParent: boolean): Promise<false> {
  return new Promise((resolve) => {
    const stop = (fields: LogFields) => {
      log.info('stopping', fields);
      resolve(false);
    };
    onStopSignals({
      onStop: (signal) => stop({ signal }),
      onSecond: exitBySignal,
    });
    if (!stopsWithParent) return;
    const orphaned = () => stop({ why: 'the parent process is gone' });
    process.on('disconnect', orphaned);
    // The parent may have disconnected before the listener was added.
    if (process.connected === false) orphaned();
    process.channel?.unref();
  });
}

/** Keeps the node running if the reader of standard output exits or runs out of disk space. */
function ignoreOutputErrors(log: Log): void {
  process.stdout.removeAllListeners('error');
  process.stdout.on('error', ({ message: why }) => log.warn('output-not-written', { why }));
}

function crashOnBugs(log: Log): void {
  const crash = (error: unknown) => {
    const stack = error instanceof Error ? error.stack : undefined;
    log.error('crash', { why: messageOf(error), stack });
    process.exit(1);
  };
  process.on('uncaughtException', crash);
  process.on('unhandledRejection', crash);
}

function announce({ member, security }: NodeConfig, asJson: boolean): void {
  const { name, clientAddress, httpAddress, peerAddress } = member;
  const s = security.isTlsRequired ? 's' : '';
  if (asJson) printJson({ event: 'ready', node: name, clientAddress, httpAddress, peerAddress });
  else printData(`ready ${name} redis${s}://${clientAddress} http${s}://${httpAddress}\n`);
}
