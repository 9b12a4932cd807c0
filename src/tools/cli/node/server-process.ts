// What a node and a supervisor have in common as long-running processes: the log, the signals that
// stop them, the wait for their machine, and the line that says that they are ready.
//
// An uncaught error ends the process with exit code 1. A node in an unknown state is worse than one
// that restarts, and the restart is well tested.

import { setTimeout as sleep } from 'node:timers/promises';
import { messageOf } from '../../../base/errors.ts';
import type { Log, LogFields } from '../../../base/host/host.ts';
import { nodeClock } from '../../../base/host/node-clock.ts';
import { type NodeLog, nodeLog } from '../../../base/host/node-log.ts';
import { onStopSignals } from '../../../base/host/stop-signals.ts';
import { ServiceNotifier } from '../../../base/host/systemd.ts';
import type { NodeConfig } from '../../config/node-config.ts';
import { waitOutObstacles } from '../../daemon/start-obstacles.ts';
import { EXIT, exitBySignal } from '../terminal/exit-code.ts';
import { printData, printJson } from '../terminal/output.ts';

/** A working name server answers within this time. */
const LOOK_UP_MS_MAX = 200;

export interface RunOptions {
  readonly asJson: boolean;
  /** Whether a person watches the start, and gets an error instead of a wait for the machine. */
  readonly isAttended: boolean;
  /**
   * Whether to stop when the IPC channel to the parent closes, so that `kvorum dev` leaves no
   * orphans.
   */
  readonly stopsWithParent: boolean;
}

export interface ServerProcess {
  readonly log: NodeLog;
  readonly service: ServiceNotifier;
}

/** Opens the log, which from then on also reports uncaught errors. */
export function openServerProcess(config: NodeConfig): ServerProcess {
  const log = openProcessLog(config);
  return { log, service: new ServiceNotifier({ clock: nodeClock(), log }) };
}

/**
 * Waits until the machine has its addresses and the time, and exits if `stopped` resolves first.
 * With `isAttended`, it rejects with BAD_OPTION instead of waiting.
 */
export async function waitForMachine(
  config: NodeConfig,
  { log, service }: ServerProcess,
  { isAttended, stopped }: { readonly isAttended: boolean; readonly stopped: Promise<false> },
): Promise<void> {
  let hasWaited = false;
  const waiting = waitOutObstacles(config, {
    clock: nodeClock(),
    onObstacle({ awaited, error }) {
      if (isAttended) throw error;
      hasWaited = true;
      log.error(`the node waits for ${awaited}`, { why: error.message, fix: error.fix });
      void service.showStatus(`Waiting for ${awaited}: ${error.message}`);
    },
  });
  if ((await Promise.race([waiting, stopped])) === false) await exitWhileWaiting(log);
  if (!hasWaited) return;
  log.info('the wait has ended');
  void service.showStatus('Starting');
}

/**
 * Node.js exits only after its look-ups of host names, which take ten seconds or more if the name
 * server is silent. So the signal itself ends such a process, which systemd counts as a clean stop.
 */
async function exitWhileWaiting(log: NodeLog): Promise<never> {
  const isLookingUp = () => process.getActiveResourcesInfo().includes('GetAddrInfoReqWrap');
  if (isLookingUp()) await sleep(LOOK_UP_MS_MAX);
  if (isLookingUp()) {
    log.flush();
    process.removeAllListeners('SIGTERM').kill(process.pid, 'SIGTERM');
  }
  process.exit(EXIT.ok);
}

function openProcessLog({ logLevel, member }: NodeConfig): NodeLog {
  const log = nodeLog({ node: member.name, level: logLevel });
  process.on('exit', () => log.flush());
  crashOnBugs(log);
  ignoreOutputErrors(log);
  return log;
}

/**
 * Resolves to false at the first signal, when the parent process has exited, or when `otherReason`
 * resolves. A second signal ends the process immediately.
 */
export function untilStopped(
  log: Log,
  stopsWithParent: boolean,
  otherReason?: Promise<string>,
): Promise<false> {
  return new Promise((resolve) => {
    const stop = (fields: LogFields) => {
      log.info('stopping', fields);
      resolve(false);
    };
    onStopSignals({
      onStop: (signal) => stop({ signal }),
      onSecond: exitBySignal,
    });
    void otherReason?.then((why) => stop({ why }));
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

/** Prints the line that says that the server is ready. */
export function announce({ member, security }: NodeConfig, asJson: boolean): void {
  const { name, clientAddress, httpAddress, peerAddress } = member;
  const s = security.isTlsRequired ? 's' : '';
  if (asJson) printJson({ event: 'ready', node: name, clientAddress, httpAddress, peerAddress });
  else printData(`ready ${name} redis${s}://${clientAddress} http${s}://${httpAddress}\n`);
}
