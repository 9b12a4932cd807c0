// The canaries of the sweep of states.

import { deepEqual, match } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { setFlagsFromString } from 'node:v8';
import { installStepCounter } from '../../sim/sweep/step-counter.ts';
import { constant } from '../../sim/sweep/sweep-case.ts';
import type { ClientCall } from '../../src/redis/server-state/client-call.ts';
import { findException } from './exceptions.ts';

// Most code runs too briefly here to repay the slowest tier of the compiler.
setFlagsFromString('--no-turbofan');
installStepCounter();
const { COMMAND_INDEX } = await import('../../src/server/resp/command-table.ts');
const { CommandOrder } = await import('../../src/server/resp/connection/command-order.ts');
const { compareStates, listComparisons } = await import('./comparisons.ts');
const { StateSweep } = await import('./state-sweep.ts');
const sweep = new StateSweep();
const sample = listComparisons('quick').filter((each) => findException(each) === undefined);

/** Lets the handler of a command run as often as `countRuns` says. */
function repeatHandler(t: TestContext, name: string, countRuns: (call: ClientCall) => number) {
  const command = COMMAND_INDEX.named(name) as { run(call: ClientCall): unknown };
  const { run } = command;
  t.mock.method(command, 'run', (call: ClientCall) => {
    return Array.from({ length: countRuns(call) }, () => run(call))[0];
  });
}

async function findCostlyStates(text: string): Promise<string[]> {
  const states: string[] = [];
  for (const comparison of constant('elements', text).flatMap(compareStates)) {
    const findings = await sweep.run(comparison);
    if (findings.some((each) => each.startsWith('handlerRuns'))) states.push(comparison.state);
  }
  return states;
}

test('canary: the sweep reports a command that is slow once its key has changed', async (t) => {
  const changed = new Set<string>();
  // Each cluster of the sweep creates keys with the same names.
  repeatHandler(t, 'rpush', ({ args }) => {
    changed.delete(String(args[1]));
    return 1;
  });
  repeatHandler(t, 'lpop', ({ args }) => {
    changed.add(String(args[1]));
    return 1;
  });
  repeatHandler(t, 'lset', ({ args }) => (changed.has(String(args[1])) ? 300 : 1));
  const states = await findCostlyStates('RPUSH @k a | LSET @k 0 b => OK');
  deepEqual(states, ['on edited keys', 'after many deletes', 'beside writers']);
});

test('canary: the sweep reports a command that is slow while a node is down', async (t) => {
  repeatHandler(t, 'echo', ({ store }) => (store.servers.reachable.length < 2 ? 300 : 1));
  deepEqual(await findCostlyStates('ECHO a => a'), ['with a node down']);
});

test('canary: the sweep reports a message that holds up the next write', async (t) => {
  const { arrive } = CommandOrder.prototype;
  const arriveAsBarrier: typeof arrive = function (this: unknown, command) {
    if (command.isDeferred) command.claim = 'barrier';
    return arrive.call(this as typeof CommandOrder.prototype, command);
  };
  t.mock.method(CommandOrder.prototype, 'arrive', arriveAsBarrier);
  const pairs = sample.filter(({ command, state }) => command === 'set' && /PUBLISH/.test(state));
  match((await sweep.runAll(pairs)).join(), /roundTrips/);
});
