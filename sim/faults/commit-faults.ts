// Aims faults at the steps of transactions across groups. A commit takes a few milliseconds, so
// faults at random times rarely interrupt it.

import { decodeCommands } from '../../src/dynamo/protocol/messages/log-commands.ts';
import { requestsIn } from '../cluster/led-group.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { Faults } from './faults.ts';

const STEPS = ['prepare', 'decide', 'decide', 'validate', 'commit', 'forget'] as const;
const PAUSE_MS = 1_200;
/** The fault comes before the request has arrived, while it is logged, or after its answer. */
const DELAY_MS = 1;

/** Now and then, interrupts the sender or the receiver of the next request of a random step. */
export function aimAtCommits(world: SimWorld, faults: Faults): void {
  const random = world.random.fork('commit faults');
  let step = random.pick(STEPS);
  let dueMs = world.nowMs + random.exponential(PAUSE_MS);
  world.network.onFrame = (from, to, frame) => {
    if (world.nowMs < dueMs) return;
    const isStep = hasStep(frame, step);
    // Some workloads never take some of the steps.
    if (isStep || world.nowMs > dueMs + PAUSE_MS) step = random.pick(STEPS);
    if (!isStep) return;
    dueMs = world.nowMs + random.exponential(PAUSE_MS);
    faults.interrupt(random.pick([from, to]), random.exponential(DELAY_MS));
  };
}

/**
 * Now and then, kills a coordinator with the commit requests that it is sending. Its client has a
 * reply of success by then, and the intents stay open until their leaders ask each other.
 */
export function loseCommits(world: SimWorld, faults: Faults): void {
  const random = world.random.fork('lost commits');
  let dueMs = world.nowMs;
  world.network.onFrame = (from, _, frame) => {
    if (world.nowMs < dueMs || !hasStep(frame, 'commit')) return;
    dueMs = world.nowMs + PAUSE_MS + random.exponential(PAUSE_MS);
    faults.unplug(from, DELAY_MS);
  };
}

function hasStep(frame: Buffer, step: (typeof STEPS)[number]): boolean {
  return requestsIn(frame)
    .flatMap((request) => (request.kind === 'log-execute' ? decodeCommands(request.commands) : []))
    .some(({ command }) => command.kind === 'commit' && command.request.kind === step);
}
