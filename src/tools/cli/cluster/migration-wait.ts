// The `--wait` of commands: its options, its time limit, and the progress of a slot migration.

import { setTimeout as sleep } from 'node:timers/promises';
import { type Command, Option } from 'commander';
import { KvorumError } from '../../../base/errors.ts';
import type { TopologyReport } from '../../../cluster/node/control/members/member-changes.ts';
import { fetchJson, type HttpFlags } from '../../admin/http-request.ts';
import { durationMs } from '../../config/node-setting.ts';
import { printNote } from '../terminal/output.ts';
import { formatBlockingNodes, formatMigration } from './migration-format.ts';

/**
 * Default timeout of a topology change. It exceeds the 10 seconds that the voters have to decide.
 */
export const CHANGE_TIMEOUT = '15s';
/** Interval between progress polls. */
const POLL_MS = 250;
const RETRY_MS = 5_000;
/** Interval between progress messages. */
const PROGRESS_PERIOD_MS = 2_000;

export interface WaitFlags extends HttpFlags {
  readonly wait?: boolean;
  /** In milliseconds. */
  readonly waitTimeout?: number;
}

export function addWaitOptions(
  command: Command,
  description = 'wait until its slots have migrated, showing progress',
): Command {
  const limit = new Option('--wait-timeout <duration>', 'like --wait, but give up after this time')
    .argParser((text) => durationMs(text, '--wait-timeout'))
    .implies({ wait: true });
  return command.option('--wait', description).addOption(limit);
}

/**
 * Returns a function that sleeps until the next poll is due. Its argument describes the last state.
 * It rejects with NO_ANSWER when `--wait-timeout` has passed.
 */
export function beginWait({ waitTimeout = Infinity }: WaitFlags) {
  const endMs = performance.now() + waitTimeout;
  return async (state: string | undefined): Promise<void> => {
    const leftMs = endMs - performance.now();
    if (leftMs <= 0) {
      const why = `gave up waiting after ${waitTimeout} ms${state ? `: ${state}` : ''}`;
      const fix = 'Nothing was cancelled. Wait longer; kvorum status shows what holds it up.';
      throw new KvorumError('NO_ANSWER', why, fix);
    }
    await sleep(Math.min(POLL_MS, leftMs));
  };
}

/** Polls the topology until it satisfies `isFinished`, and returns it. */
export async function waitForMigration(
  flags: WaitFlags,
  initial: TopologyReport,
  isFinished: (topology: TopologyReport) => boolean,
): Promise<TopologyReport> {
  return await pollWithProgress(flags, initial, {
    fetch: () => fetchJson<TopologyReport>(flags, '/v1/topology'),
    isFinished,
    describe: describeMigration,
  });
}

/** Returns the progress of the migration; undefined if no slot is migrating. */
export function describeMigration({ isInMinority, moves }: TopologyReport): string | undefined {
  if (moves === undefined) return undefined;
  const blocking = formatBlockingNodes(moves, { mayBeRunning: () => isInMinority });
  return [formatMigration(moves), ...blocking].join('\n');
}

interface Polling<State> {
  fetch(): Promise<State>;
  isFinished(state: State): boolean;
  /** Returns the progress message, or undefined if there is nothing to report. */
  describe(state: State): string | undefined;
}

/** Polls a state until it is finished, and returns it. */
export async function pollWithProgress<State>(
  flags: WaitFlags,
  initial: State,
  { describe, fetch, isFinished }: Polling<State>,
): Promise<State> {
  let state = initial;
  let printedMs = performance.now();
  const pause = beginWait(flags);
  while (!isFinished(state)) {
    await pause(describe(state));
    // A failed request is retried once, because the node may be overloaded or restarting.
    state = await fetch().catch(() => sleep(RETRY_MS).then(fetch));
    const message = describe(state);
    if (flags.json || message === undefined) continue;
    if (performance.now() - printedMs < PROGRESS_PERIOD_MS) continue;
    printedMs = performance.now();
    printNote(message);
  }
  return state;
}
