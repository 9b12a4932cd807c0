// Counts the items that an import skips, by reason, and keeps a few names as examples.

import { printable } from '../../../base/byte-text.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import { formatInteger } from '../progress.ts';

const EXAMPLES_MAX = 3;
const NAME_BYTES_SHOWN = 40;

export class Omissions {
  readonly #byReason = new Map<string, { count: number; readonly examples: string[] }>();

  get count(): number {
    return sumOf([...this.#byReason.values()], ({ count }) => count);
  }

  add(reason: string, name: Buffer | string): void {
    const known = this.#byReason.getOrInsert(reason, { count: 0, examples: [] });
    known.count += 1;
    if (known.examples.length < EXAMPLES_MAX) {
      known.examples.push(typeof name === 'string' ? name : excerpt(name));
    }
  }

  counts(): Record<string, number> {
    return Object.fromEntries([...this.#byReason].map(([reason, { count }]) => [reason, count]));
  }

  /** Returns a line such as `hash: 12 (user:1, user:2, user:3, …)` for each reason. */
  lines(): string[] {
    return [...this.#byReason].map(([reason, { count, examples }]) => {
      const names = count > examples.length ? [...examples, '…'] : examples;
      return `${reason}: ${formatInteger(count)} (${names.join(', ')})`;
    });
  }
}

/** Returns the beginning of a name from the source, escaped so that a terminal shows it as text. */
export function excerpt(name: Buffer): string {
  if (name.length === 0) return '""';
  let end = Math.min(name.length, NAME_BYTES_SHOWN);
  // A cut inside a UTF-8 character would turn the whole text into escapes.
  while (end > NAME_BYTES_SHOWN - 3 && (name[end] ?? 0) >> 6 === 0b10) end -= 1;
  return `${printable(name.subarray(0, end))}${end < name.length ? '…' : ''}`;
}
