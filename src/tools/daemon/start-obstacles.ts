// Waits for what a booting machine may not have yet: its addresses, the names for them, and the
// time. Nothing can tell a late address from a mistyped address, so the message covers both.
//
// The checks come before anything is opened, so a node that waits holds no port and no lock.

import { once } from 'node:events';
import { createServer } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { badOption, hasCode, type KvorumError } from '../../base/errors.ts';
import { errnoOf } from '../../base/host/disk/node-disk-file.ts';
import type { Clock } from '../../base/host/host.ts';
import { explainMissingAddress, type ListenFlag } from '../../base/host/network/listen-error.ts';
import { CertificateTimeError, readCredentials } from '../../base/host/network/tls-files.ts';
import { type Address, INCARNATION_EPOCH_MS, splitAddress } from '../../base/ids.ts';
import type { NodeConfig } from '../config/node-config.ts';

const RETRY_MS = 500;

export interface StartObstacle {
  readonly awaited: 'its address' | 'the clock';
  /** The error for a start that does not wait. */
  readonly error: KvorumError;
}

type Settings = Pick<
  NodeConfig,
  'clientBind' | 'httpBind' | 'peerBind' | 'metricsBind' | 'security'
>;

export interface WaitOptions {
  readonly clock: Pick<Clock, 'wallMs'>;
  /** Called once for each obstacle. It may throw to end the wait. */
  onObstacle(obstacle: StartObstacle): void;
}

/** Resolves when no obstacle is left. Other faults are left to the start, which reports them. */
export async function waitOutObstacles(config: Settings, options: WaitOptions): Promise<void> {
  const reported = new Set<string>();
  for (;;) {
    const obstacle =
      (await findMissingAddress(config)) ?? (await findLateClock(config, options.clock.wallMs()));
    if (obstacle === undefined) return;
    if (!reported.has(obstacle.error.message)) options.onObstacle(obstacle);
    reported.add(obstacle.error.message);
    await sleep(RETRY_MS);
  }
}

/**
 * Whether a start has failed over a BAD_OPTION that may pass while the settings stay as they are: a
 * file that a mount or an agent has not delivered yet, a certificate that the clock rejects, or an
 * address that has gone again after the wait.
 */
export function mayPassByItself(error: unknown): error is KvorumError {
  if (!hasCode(error, 'BAD_OPTION')) return false;
  const hasLostAddress = explainMissingAddress(error.cause) !== undefined;
  return hasLostAddress || error instanceof CertificateTimeError || isFileError(error.cause);
}

function isFileError(cause: unknown): boolean {
  return cause instanceof Error && 'path' in cause && errnoOf(cause) !== undefined;
}

async function findMissingAddress(config: Settings): Promise<StartObstacle | undefined> {
  // The Sentinel ports and the ports of further processes have the same hosts.
  const listeners: readonly (readonly [ListenFlag, Address | undefined])[] = [
    ['--listen', config.clientBind],
    ['--http', config.httpBind],
    ['--peer', config.peerBind],
    ['--metrics-listen', config.metricsBind],
  ];
  for (const [flag, address] of listeners) {
    const why = address && (await probeHost(splitAddress(address).host));
    if (why === undefined) continue;
    const fix =
      `If the address is wrong, correct ${flag} or the member list, and start the node again. ` +
      `Behind NAT, set ${flag} to 0.0.0.0:PORT.`;
    return { awaited: 'its address', error: badOption(`cannot listen on ${address}: ${why}`, fix) };
  }
  return undefined;
}

/** Returns why this machine cannot listen on any port of the host; undefined if it can. */
async function probeHost(host: string): Promise<string | undefined> {
  const server = createServer((socket) => socket.destroy());
  try {
    await once(server.listen({ host, port: 0 }), 'listening');
  } catch (cause) {
    return explainMissingAddress(cause);
  }
  await once(server.close(), 'close');
  return undefined;
}

async function findLateClock(
  { security }: Settings,
  nowMs: number,
): Promise<StartObstacle | undefined> {
  if (nowMs < INCARNATION_EPOCH_MS) {
    const year = new Date(INCARNATION_EPOCH_MS).getUTCFullYear();
    const why = `the clock of this machine shows a date before ${year}`;
    return { awaited: 'the clock', error: badOption(why, 'Set the clock, or enable NTP.') };
  }
  try {
    if (security.tls !== undefined) await readCredentials(security.tls, nowMs);
    return undefined;
  } catch (error) {
    const isEarly = error instanceof CertificateTimeError && error.isEarly;
    return isEarly ? { awaited: 'the clock', error } : undefined;
  }
}
