// A partitioned keyspace refuses an atomic request across slots. The comparisons withhold such a
// request from the reference server, so the data stays equal only if the refusal had no effect.

import { ok } from 'node:assert/strict';
import { slotOf } from '../../src/ring/slot.ts';
import { isIntendedDifference } from './test-intended-differences.ts';
import {
  formatWire,
  itemsOf,
  textOf,
  type Wire,
  type WireClient,
  type Words,
} from './test-wire-client.ts';

/** These commands may use keys that COMMAND GETKEYS does not report. */
const HAS_HIDDEN_KEYS = /^(sort(_ro)? .* (by|get) \S*\*|flushdb)/is;

/** Whether the reply is a CROSSSLOT error that the list of differences allows for this command. */
export function isCrossSlotRefusal(words: Words, reply: Wire | undefined): boolean {
  if (typeof reply !== 'string' || !/^-.*CROSSSLOT /.test(reply)) return false;
  return isIntendedDifference({ words, ours: formatWire(reply), theirs: '' });
}

/** Asserts that the commands of a refused request have keys in several slots. */
export async function assertSpansSlots(
  reference: WireClient,
  commands: readonly Words[],
): Promise<void> {
  if (commands.some((words) => HAS_HIDDEN_KEYS.test(words.join(' ')))) return;
  const replies = await reference.send(commands.map((words) => ['COMMAND', 'GETKEYS', ...words]));
  const slots = replies.flatMap(itemsOf).map((key) => slotOf(Buffer.from(textOf(key), 'latin1')));
  ok(new Set(slots).size > 1, `CROSSSLOT for keys of one slot: ${JSON.stringify(commands)}`);
}
