import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import type { Engine } from '../../../parts/storage/engine.ts';
import { type Actor, actorOf } from '../../causality/dot.ts';
import { encodeObject } from '../../causality/object-format.ts';
import { PlainObject } from '../../causality/plain-object.ts';
import type { VersionVector } from '../../causality/version-vector.ts';
import { OwnActor } from './own-actor.ts';
import type { RebuildState } from './recovery/rebuild-state.ts';

const NODE = 2;

/** Creates an actor, and counts how often it marks the data directory as untrusted. */
function ownActor(writes: number) {
  const rebuild = { distrusted: 0, distrust: () => (rebuild.distrusted += 1) };
  const engine = { identity: { incarnation: 5 } };
  const actor = new OwnActor(engine as Engine, NODE, rebuild as unknown as RebuildState);
  for (let i = 0; i < writes; i++) actor.nextDot();
  return { actor, rebuild };
}

function plainWith(context: VersionVector): PlainObject {
  const dot = context[0] as VersionVector[0];
  const value = Buffer.from('v');
  const sibling = { dot, time: 5, expiresAt: 0, isTombstone: false, value };
  const bytes = encodeObject({ context, siblings: [sibling] });
  const plain = new PlainObject();
  ok(plain.read(bytes, 0, bytes.length));
  return plain;
}

const anyContext: fc.Arbitrary<VersionVector> = fc
  .uniqueArray(
    fc.record({
      actor: fc
        .tuple(fc.integer({ min: 1, max: 3 }), fc.integer({ min: 1, max: 7 }))
        .map(([node, incarnation]): Actor => actorOf(node, incarnation)),
      counter: fc.integer({ min: 1, max: 4 }),
    }),
    { selector: ({ actor }) => actor, minLength: 1, maxLength: 6 },
  )
  .map((entries) => entries.sort((a, b) => a.actor - b.actor));

test('each write gets the next counter', () => {
  const { actor } = ownActor(0);
  for (let counter = 1; counter <= 100; counter++) equal(actor.nextDot().counter, counter);
});

test('knowsAllOf() on an encoded object agrees with learn() on its context', async () => {
  let known = 0;
  const property = fc.property(anyContext, fc.nat(4), (context, writes) => {
    const { actor, rebuild } = ownActor(writes);
    const knowsAll = actor.knowsAllOf(plainWith(context));
    const isAhead = actor.learn(context);
    equal(knowsAll, !isAhead && rebuild.distrusted === 0);
    known += knowsAll ? 1 : 0;
  });
  await fc.assert(property, { numRuns: 2_000 });
  ok(known > 200 && known < 1_800, `${known} contexts were already known`);
});
