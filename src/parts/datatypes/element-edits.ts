// What a command has done to the elements of a hash, set or sorted set (elements.ts). An
// active-active keyspace needs this to merge concurrent commands, and a comparison of two heads
// would not tell: SADD of a present member changes no byte, and an increment looks like a write.

import { NO_BYTES } from './tree/node.ts';

export type ElementType = 'hash' | 'set' | 'zset';

export type ElementEdit =
  | { readonly kind: 'write'; readonly name: Buffer; readonly value: Buffer }
  | { readonly kind: 'remove'; readonly name: Buffer }
  /** `value` is the sum. `amount` has the same form. */
  | {
      readonly kind: 'add';
      readonly name: Buffer;
      readonly value: Buffer;
      readonly amount: Buffer;
    };

/** The edits of one command in their order. A name may occur several times. */
export interface ElementChange {
  readonly type: ElementType;
  readonly edits: readonly ElementEdit[];
}

const SCORE_BYTES = 8;

/** Records edits. It copies its arguments, which may be views of a client's reused buffer. */
export class ElementEdits implements ElementChange {
  readonly type: ElementType;
  readonly edits: ElementEdit[] = [];

  constructor(type: ElementType) {
    this.type = type;
  }

  write(name: Buffer, value = NO_BYTES): void {
    this.edits.push({ kind: 'write', name: copyOf(name), value: copyOf(value) });
  }

  remove(name: Buffer): void {
    this.edits.push({ kind: 'remove', name: copyOf(name) });
  }

  add(name: Buffer, { sum, amount }: { sum: Buffer; amount: Buffer }): void {
    const value = copyOf(sum);
    this.edits.push({ kind: 'add', name: copyOf(name), value, amount: copyOf(amount) });
  }
}

/** Returns the value of a member of a sorted set. As in the set, a negative zero becomes zero. */
export function encodeScore(score: number): Buffer {
  const value = Buffer.allocUnsafe(SCORE_BYTES);
  value.writeDoubleBE(score === 0 ? 0 : score);
  return value;
}

export function decodeScore(value: Buffer): number {
  return value.readDoubleBE();
}

function copyOf(bytes: Buffer): Buffer {
  return bytes.length === 0 ? NO_BYTES : Buffer.from(bytes);
}
