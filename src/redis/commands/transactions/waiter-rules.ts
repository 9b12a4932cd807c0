// Decides which commands may use a key while it is reserved for its blocked clients. Pushes may,
// because they take nothing from these clients. Otherwise a queue with idle workers would accept
// only one job for each transaction across groups. But each push prolongs the reservation, so
// pushes stop when another command has waited long.

import { toByteString } from '../../../base/byte-strings.ts';
import { parseShortInteger } from '../../../base/integer64.ts';
import { DEFAULT_WAITER_RULE, type WaiterRule } from '../../../dynamo/protocol/execution.ts';
import { optionOf } from '../arguments.ts';
import type { Call } from '../call.ts';
import { resolveTrait, type WaiterEffect } from '../traits.ts';

const BLOCKED: WaiterRule = { yields: 'never', wakes: true };

const RULES: Readonly<Record<WaiterEffect, WaiterRule>> = {
  any: DEFAULT_WAITER_RULE,
  adds: { yields: 'if-congested', wakes: true },
  takes: { yields: 'always', wakes: false },
  none: { yields: 'never', wakes: false },
};

/** An XADD counts as a push if it keeps at least this many entries. */
const KEPT_ENTRIES_MIN = 1_000;
/** The options of XADD end at the id of the entry. */
const ENTRY_ID = /^[*\d]/;

export function waiterRuleOf({ args, command, transaction }: Call): WaiterRule {
  // Two blocked commands could wait for each other's keys. BLMOVE also adds an element.
  if (transaction?.blocking === 'waiting') return BLOCKED;
  return RULES[resolveTrait(command.traits.waiterEffect, args)];
}

/** Whether an XADD may remove entries that blocked clients have not read. */
export function mayTrimNewEntries(args: readonly Buffer[]): boolean {
  for (let at = 2; at < args.length; at++) {
    const word = toByteString(args[at]!).toLowerCase();
    if (word === '*' || ENTRY_ID.test(word)) break;
    if (word === 'minid') return true;
    if (word === 'limit') at += 1;
    if (word !== 'maxlen') continue;
    const operator = optionOf(args[at + 1]);
    const threshold = args[at + (operator === '=' || operator === '~' ? 2 : 1)];
    const kept = threshold && parseShortInteger(threshold);
    return kept !== undefined && kept < KEPT_ENTRIES_MIN;
  }
  return false;
}
