// Mutants of the batches that carry fast-path reads and writes.

import type { Load } from '../../runs/scenario.ts';
import type { Mutant } from '../mutant.ts';

/** A load whose pipelines follow each other so quickly that batches overlap on the same keys. */
const MANY_PIPELINES: Partial<Load> = {
  clients: 1,
  sessions: 0,
  pipelines: 6,
  operations: [100, 150],
  thinkMs: [5, 20],
};

export const BATCH_MUTANTS: readonly Mutant[] = [
  {
    name: 'a replica confirms a batch before its deferred items are stored',
    file: 'src/dynamo/replication/fast-path/batch-responder.ts',
    text: 'return storing.loading.then(() => this.#replyWhenVisible(storing));',
    becomes: 'return this.#replyWhenVisible(storing);',
  },
  {
    name: 'a replica confirms a batch before it is durable',
    file: 'src/dynamo/replication/fast-path/batch-responder.ts',
    text: 'ready === undefined ? ALL_STORED : ready.then(() => ALL_STORED)',
    becomes: '(ready?.catch(() => {}), ALL_STORED)',
    faultProfile: ['hasStalledDisks', 'hasPowerCuts'],
    load: { ...MANY_PIPELINES, inspectionChance: 0.1 },
  },
  {
    name: 'the own copies of a batch count before they are durable',
    file: 'src/dynamo/replication/fast-path/put-batch.ts',
    text: 'this.#durable = this.#whenDurable();',
    becomes: 'this.#durable = Promise.resolve();',
    faultProfile: ['hasStalledDisks', 'hasPowerCuts'],
    load: { ...MANY_PIPELINES, inspectionChance: 0.1 },
  },
  {
    name: 'a replica that has lost a batch counts as a copy',
    file: 'src/dynamo/replication/fast-path/put-batch.ts',
    text: 'const isPerPut =',
    becomes: 'return this.quorum.addAck(primary);\n    const isPerPut =',
    load: MANY_PIPELINES,
  },
  {
    name: 'a batch of reads needs one answer less than R',
    file: 'src/dynamo/replication/fast-path/reads/get-batch.ts',
    text: 'members.length >= this.r',
    becomes: 'members.length >= this.r - 1',
    faultProfile: ['hasSlowNetwork'],
    load: MANY_PIPELINES,
  },
  {
    name: 'a put of a batch is not repeated if an older write has a later time',
    file: 'src/dynamo/replication/fast-path/put-batch.ts',
    text: 'splitStoreReplies(others)',
    becomes: 'splitStoreReplies([])',
    faultProfile: ['hasClockJumps', 'hasSlowNetwork'],
    load: MANY_PIPELINES,
  },
  {
    name: 'a put of a batch is repeated although a later one has overtaken it',
    file: 'src/dynamo/replication/fast-path/put-batch.ts',
    text: 'later: openPuts.laterThan(name, dot) });',
    becomes: 'later: undefined });',
    faultProfile: ['hasLossyNetwork', 'hasSlowNetwork'],
    load: MANY_PIPELINES,
  },
  {
    name: 'a put of a batch is repeated after its acknowledgement',
    file: 'src/dynamo/replication/fast-path/put-batch.ts',
    text: 'isAcknowledged = this.#isConfirmed',
    becomes: 'isAcknowledged = false',
  },
  {
    name: 'a copy is replaced although it knows later writes of a node',
    file: 'src/dynamo/causality/plain-object.ts',
    text: '    if (theirs.counters[j]! < counter) return false;\n',
    becomes: '',
    load: MANY_PIPELINES,
  },
  {
    name: 'a copy is replaced although it knows writes of one more node',
    file: 'src/dynamo/causality/plain-object.ts',
    text: 'if (j === theirs.entryCount || theirs.actors[j] !== actor) return false;',
    becomes: 'if (j === theirs.entryCount || theirs.actors[j] !== actor) continue;',
    load: MANY_PIPELINES,
  },
];
