// Mutants of hints, anti-entropy, purging and flushes of keyspaces.

import type { Mutant } from '../mutant.ts';

export const REPAIR_MUTANTS: readonly Mutant[] = [
  {
    name: 'a node on an empty disk votes before it is rebuilt',
    file: 'src/dynamo/replication/quorum/read-quorum.ts',
    text: 'this.#rebuilding = [...this.#rebuilding, member];',
    becomes: '',
    faultProfile: ['hasLostDisks', 'hasPartitions'],
    load: { operations: [150, 200], thinkMs: [20, 80] },
  },
  {
    name: 'a restart forgets hints',
    file: 'src/dynamo/replication/replica/hint-store.ts',
    text: 'for await (const hint of this.all(unreadable)) count(pending, hint, this.#clock);',
    becomes: '',
  },
  {
    name: 'a fallback keeps the copy without a hint',
    file: 'src/dynamo/replication/replica/copy-writer.ts',
    text: 'const missing = neededHints.filter(isUnwritten);',
    becomes: 'const missing = neededHints.filter((each) => isUnwritten(each) && false);',
  },
  {
    name: 'a hint is removed although a write has relied on it during its delivery',
    file: 'src/dynamo/replication/replica/hint-store.ts',
    text: 'this.#deliveries.set(nameOf(hint), true);',
    becomes: '',
  },
  {
    name: 'a hint is removed although its target did not answer',
    file: 'src/dynamo/replication/repair/hint-delivery.ts',
    text: 'if (!isStored) {',
    becomes: 'if (!isStored) { contexts.push(sent); continue; } else if (false) {',
    faultProfile: ['hasFullDisks'],
    nodes: 5,
  },
  {
    name: 'anti-entropy skips every second bucket',
    file: 'src/dynamo/protocol/hash-tree.ts',
    text: 'if (!isSame) yield at / DIGEST_BYTES;',
    becomes: 'if (!isSame && at % 16 === 0) yield at / DIGEST_BYTES;',
  },
  {
    name: 'a tombstone is purged although no watermark covers it',
    file: 'src/dynamo/objects/watermark-rules.ts',
    text: 'return deadFrom(object) <= nowMs && isCoveredByWatermark(object.context, watermark);',
    becomes: 'return deadFrom(object) <= nowMs;',
    faultProfile: ['hasSlowNetwork', 'hasClogs'],
    load: { operations: [100, 150], thinkMs: [10, 60] },
  },
  {
    name: 'a watermark is raised over keys that were not made equal',
    file: 'src/dynamo/replication/tombstone-gc/purge.ts',
    text: 'await new BaselineComparison(this.#dependencies, keyspace, others).run(slots);',
    becomes: 'new Set(slots);',
  },
  {
    name: 'a purge does not ask the fallbacks for their hints',
    file: 'src/dynamo/replication/tombstone-gc/purge.ts',
    text: 'slots.filter((slot) => !inDoubt.has(slot))',
    becomes: '[...slots]',
  },
  {
    name: 'a purge takes silent fallbacks for empty',
    file: 'src/dynamo/replication/tombstone-gc/fallback-survey.ts',
    text: 'view.isPresent(member) && ',
    becomes: 'view.isAlive(member) && ',
  },
  {
    name: 'a restart forgets purge watermarks',
    file: 'src/dynamo/replication/replica/purge-watermarks.ts',
    text: '  load(at: SlotAt, watermark: VersionVector): void {\n',
    becomes:
      '  load(at: SlotAt, watermark: VersionVector): void {\n    if (at.slot >= 0) return;\n',
  },
  {
    name: 'a flush raises no watermark',
    file: 'src/cluster/keyspace/flush/flush-keyspace.ts',
    text: 'await watermarks.raiseKeyspace(keyspace, watermark, replica.time);',
    becomes: '',
  },
  {
    name: 'a flush leaves keys that were written before it dropped the slots',
    file: 'src/cluster/keyspace/flush/flush-keyspace.ts',
    text: 'for (const slot of touched) await this.#flushSlot(begun.record, slot);',
    becomes: '',
    faultProfile: [],
    load: { flushChance: 0.1 },
  },
];
