// Searches for one order of all operations that obeys order-rules.ts, and in which redis-model.ts
// gives every reply of the history. The search is depth-first, and visits each combination of
// executed operations and state once. Its time is exponential in the number of connections, so
// tests check many short histories.

import { isDeepStrictEqual } from 'node:util';
import { formatOperation, type History, type Operation } from './history.ts';
import { type Excuse, OrderRules } from './order-rules.ts';
import { execute, type State } from './redis-model.ts';

/** Sets of operations are bit masks. */
interface Step {
  readonly operation: Operation;
  readonly bit: bigint;
  readonly predecessors: bigint;
}

/** Returns undefined if an order explains the history, and otherwise a report. */
export function findViolation(history: History, excuses: readonly Excuse[]): string | undefined {
  const rules = new OrderRules(history, excuses);
  for (const variant of rules.listVariants()) {
    const { length } = findLongestOrder(variant, new OrderRules(variant, excuses));
    if (length === variant.length) return undefined;
  }
  const order = findLongestOrder(history, rules);
  return [
    'No order explains this history. The longest possible order is:',
    ...order.map(formatOperation),
    'None of the remaining operations can follow:',
    ...history.filter((operation) => !order.includes(operation)).map(formatOperation),
  ].join('\n');
}

function findLongestOrder(history: History, rules: OrderRules): History {
  const steps = listSteps(history, rules);
  const visited = new Set<string>();
  let longest: History = [];

  function extend(order: History, executed: bigint, state: State): boolean {
    if (order.length > longest.length) longest = order;
    if (order.length === history.length) return true;
    const name = `${executed} ${JSON.stringify([...state].sort())}`;
    if (visited.has(name)) return false;
    visited.add(name);
    const remaining = steps.filter(({ bit }) => (executed & bit) === 0n);
    const blocked = remaining.map(({ operation }) => operation).filter((each) => each.isBlocked);
    return remaining.some(({ bit, operation, predecessors }) => {
      if ((executed & predecessors) !== predecessors) return false;
      if (rules.overtakesBlocked(operation, blocked, state)) return false;
      const nextState = new Map(state);
      if (!isDeepStrictEqual(execute(nextState, operation), operation.reply)) return false;
      return extend([...order, operation], executed | bit, nextState);
    });
  }

  extend([], 0n, new Map());
  return longest;
}

function listSteps(history: History, rules: OrderRules): Step[] {
  return history.map((operation, index) => {
    let predecessors = 0n;
    for (const [at, other] of history.entries()) {
      if (rules.mustPrecede(other, operation)) predecessors |= 1n << BigInt(at);
    }
    const bit = 1n << BigInt(index);
    return { operation, bit, predecessors };
  });
}
