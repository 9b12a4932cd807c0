// Nodes of different releases must compute the same bytes from the same writes and merges, because
// copies with equal contexts count as equal. This test compares seeded histories with the digests
// that release 0.1.0 computes for them. A further test covers a change of the keyspace's preset.

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { withClosedContext } from '../causality/counter.ts';
import { actorOf } from '../causality/dot.ts';
import { fromMillis } from '../causality/hybrid-clock.ts';
import { decodeObject, encodeObject } from '../causality/object-format.ts';
import { LOG } from '../causality/position.ts';
import { EMPTY_OBJECT, latestOf, liveSiblings } from '../causality/siblings.ts';
import type { StoredObject } from '../causality/stored-object.ts';
import {
  ACTIVE_ACTIVE,
  DEFAULT_KEYSPACE,
  type Keyspace,
  mergeCopies,
} from '../protocol/keyspace.ts';
import type { Change } from '../protocol/request.ts';
import { decide, orderOf } from './change.ts';
import { nextObject, replacement } from './next-object.ts';

const HISTORY_COUNT = 300;
const STEP_COUNT = 40;
const NODES = [0, 1, 2];
/** The powers of two at which the encoding or the representation of an integer changes. */
const EXPONENTS = [0n, 0n, 0n, 6n, 13n, 28n, 31n, 34n, 48n, 52n, 53n, 55n, 62n, 63n];

class History {
  readonly #keyspace: Keyspace;
  readonly #copies = NODES.map(() => EMPTY_OBJECT);
  readonly #actors = [LOG, actorOf(1, 1), actorOf(2, 1)];
  #nowMs = 1_800_000_000_000;
  #counter = fromMillis(this.#nowMs);
  #state: number;

  constructor(keyspace: Keyspace, seed: number) {
    this.#keyspace = keyspace;
    this.#state = seed;
  }

  /** Changes the copy of one node, and returns its bytes. */
  step(): Buffer {
    this.#nowMs += this.#pick([0, 0, 1, 50, 20_000]);
    const node = this.#pick(NODES);
    const action = this.#pick(['write', 'write', 'write', 'write', 'merge', 'merge', 'restart']);
    let copy = this.#copies[node]!;
    if (action === 'write') copy = this.#write(node, copy);
    else if (action === 'merge') copy = mergeCopies(this.#keyspace, copy, this.#pick(this.#copies));
    else if (node > 0) this.#actors[node]!++;
    else copy = withClosedContext(copy, [1, 2]);
    const bytes = encodeObject(copy);
    this.#copies[node] = this.#pick([copy, decodeObject(bytes)]);
    return bytes;
  }

  #write(node: number, known: StoredObject): StoredObject {
    const keyspace = { ...this.#keyspace, ttlMs: this.#pick([0, 0, 0, 100]) };
    const nowMs = this.#nowMs;
    const request = { keyspace: keyspace.number, key: Buffer.from('k'), change: this.#change() };
    const decision = decide(keyspace, known, request, nowMs);
    if (decision.kind !== 'write') return known;
    const author = {
      nextDot: () => ({ actor: this.#actors[node]!, counter: ++this.#counter }),
      nextTime: () => fromMillis(nowMs - 30 * node),
    };
    const usual = orderOf(request, decision.previous, 'all');
    const order = this.#pick([usual, usual, usual, 'derived', undefined] as const);
    const hasOrigin = known.siblings.some(({ origin }) => origin !== undefined);
    const options = { author, mayCount: true, purgedTime: 0, nowMs };
    // Beside a later dead sibling, 0.1.0 chose a wrong origin (register/put-rules.test.ts). Only
    // the author of a write computes its origin, so the releases need not agree on that choice.
    const [live] = liveSiblings(known, nowMs);
    const isCorrected = live !== undefined && live !== latestOf(known);
    return nextObject(keyspace, known, decision, {
      ...options,
      order: isCorrected ? 'blind' : (order ?? (hasOrigin ? usual : undefined)),
    }).object;
  }

  #change(): Change {
    const power = 2n ** this.#pick(EXPONENTS) * this.#pick([1n, -1n]);
    const integer = Buffer.from(String(power + this.#pick([-1n, 0n, 1n])));
    if (this.#pick([true, false])) return { kind: 'edit', name: 'add', words: [integer] };
    const expiresAt = this.#pick([0, this.#nowMs + 60]);
    return this.#pick<Change>([
      { kind: 'put', value: integer, expiresAt },
      { kind: 'put', value: Buffer.from('text'), expiresAt },
      { kind: 'edit', name: 'append', words: [Buffer.from('0')] },
      { kind: 'expire', expiresAt },
      { kind: 'delete' },
    ]);
  }

  /** A linear congruential generator, so that the histories depend on no library. */
  #pick<Item>(items: readonly Item[]): Item {
    this.#state = (Math.imul(this.#state, 1_664_525) + 1_013_904_223) >>> 0;
    return items[Math.floor((this.#state / 2 ** 32) * items.length)] as Item;
  }
}

const DIGESTS = [
  ['latest', 'dcec53d37e683de0aa6147793e28b93921ffd717'],
  ['siblings', 'e32771b98600ac8e160f7b03ef7db53c7c2fcd00'],
] as const;

for (const [conflictRule, digest] of DIGESTS) {
  test(`rule ${conflictRule}: writes and merges give the bytes of release 0.1.0`, () => {
    const hash = createHash('sha1');
    for (let seed = 1; seed <= HISTORY_COUNT; seed++) {
      const history = new History({ ...DEFAULT_KEYSPACE, conflictRule }, seed);
      for (let step = 0; step < STEP_COUNT; step++) hash.update(history.step());
    }
    assert.equal(hash.digest('hex'), digest);
  });
}

test('a value of a keyspace that was once active-active can get a sibling', () => {
  const write = (keyspace: Keyspace, known: StoredObject, node: number) => {
    const author = { nextDot: () => ({ actor: actorOf(node, 1), counter: 1 }), nextTime: () => 1 };
    const put = replacement(EMPTY_OBJECT, { value: Buffer.from('1'), expiresAt: 0 });
    const options = { author, order: undefined, mayCount: false, purgedTime: 0, nowMs: 0 };
    return nextObject(keyspace, known, { ...put, effect: 1 }, options).object;
  };
  const counted = write({ ...DEFAULT_KEYSPACE, ...ACTIVE_ACTIVE }, EMPTY_OBJECT, 1);
  const both = write({ ...DEFAULT_KEYSPACE, conflictRule: 'siblings' }, counted, 2);
  assert.equal(decodeObject(encodeObject(both)).siblings.length, 2);
});
