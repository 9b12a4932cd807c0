// Mutants of quorums, durability, forwarding, sessions and failure detection.

import type { Mutant } from '../mutant.ts';

export const QUORUM_MUTANTS: readonly Mutant[] = [
  {
    name: 'one copy less than W is enough',
    file: 'src/dynamo/replication/quorum/write-quorum.ts',
    text: 'isReached &&= this.#isMet(clause, isDurable);',
    becomes: 'isReached &&= this.#count(clause, isDurable) >= clause.needed - 1;',
  },
  {
    name: 'W copies on fallbacks alone are enough',
    file: 'src/dynamo/replication/quorum/write-quorum.ts',
    text: 'let isReached = this.#copies.some(isStored) || !this.#needsPrimary;',
    becomes: 'let isReached = true;',
    faultProfile: ['hasStalledDisks', 'hasPowerCuts', 'hasCrashes'],
    nodes: 5,
    load: { operations: [80, 120], thinkMs: [10, 60] },
  },
  {
    name: 'a replica that does not answer counts as a copy',
    file: 'src/dynamo/replication/quorum/replicated-write.ts',
    text: 'this.sendToFallbackFor(primary);',
    becomes: 'this.quorum.addAck(primary);',
  },
  {
    name: 'a put is not repeated if an older write has a later time',
    oracle: /comes after|newer than/,
    file: 'src/dynamo/replication/quorum/replicated-write.ts',
    text: 'decidePut(firstAttempt.verdicts)',
    becomes: "'settled'",
    faultProfile: ['hasSkewedClocks', 'hasSlowNetwork'],
    nodes: 3,
    // With one key and no deletes, most reads follow puts through nodes with different clocks.
    load: {
      sessions: 0,
      linear: 0,
      counters: 0,
      keys: { siblings: ['a'], latest: ['x'] },
      isLasting: true,
      operations: [40, 60],
      thinkMs: [5, 20],
    },
  },
  {
    name: 'the copy of the coordinator counts before it is durable',
    file: 'src/dynamo/replication/quorum/replicated-write.ts',
    text: 'this.awaitLocalCopy(this.#localWrite.durable);',
    becomes: 'this.awaitLocalCopy(Promise.resolve());',
  },
  {
    name: 'a replica confirms before its copy is durable',
    file: 'src/dynamo/replication/copy-responder.ts',
    text: 'return thenOrNow(visible, (): Reply =>',
    becomes:
      'Promise.resolve(visible).catch(() => {});\n      return thenOrNow(undefined, (): Reply =>',
  },
  {
    name: 'the log confirms before it has synced',
    file: 'src/parts/storage/log/commit-log.ts',
    text: 'return { sequence: this.#nextSequence(batch), durable: batch.durable };',
    becomes: 'return { sequence: this.#nextSequence(batch), durable: Promise.resolve() };',
  },
  {
    name: 'a read returns a value that is not durable',
    file: 'src/dynamo/replication/replica/replica.ts',
    text: 'if (stored.sequence <= engine.durableSequence()) return stored.value;',
    becomes: 'if (stored.sequence > 0) return stored.value;',
    faultProfile: ['hasStalledDisks', 'hasPowerCuts'],
  },
  {
    name: 'one answer less than R is enough',
    file: 'src/dynamo/replication/quorum/read-quorum.ts',
    text: 'return Math.max(0, clause.needed - this.#responseCountOf(clause));',
    becomes: 'return Math.max(0, clause.needed - 1 - this.#responseCountOf(clause));',
  },
  {
    name: 'a read returns the copy of the coordinator, even if it is behind',
    file: 'src/dynamo/replication/quorum/quorum-reader.ts',
    text: 'if (sources.length > 0) return this.#fetchAll(collector, own, sources);',
    becomes: '',
  },
  {
    name: 'a read ignores the session of its client',
    file: 'src/dynamo/replication/quorum/read-quorum.ts',
    text: 'return !descends(this.merged().context, this.#after);',
    becomes: 'return false;',
  },
  {
    name: 'a write is carried out after its deadline',
    file: 'src/dynamo/replication/replica/replica.ts',
    text: 'if (clock.monotonicMs() >= deadlineMs) return TOO_LATE;',
    becomes: '',
  },
  {
    name: 'a put that may have been carried out is sent to another node',
    file: 'src/dynamo/replication/quorum/retry-rules.ts',
    text: "return change.kind === 'delete' || (change",
    becomes: "return change.kind !== 'expire' || (change",
    faultProfile: ['hasLossyNetwork', 'hasCrashes'],
    nodes: 5,
  },
  {
    name: 'a write without an answer is reported as not applied',
    file: 'src/dynamo/replication/quorum/forwarder.ts',
    text: "return { kind: 'indeterminate', ...noProgress(options.need) };",
    becomes: "return { kind: 'not-applied', ...noProgress(options.need) };",
  },
  {
    name: 'no member is ever taken for down',
    file: 'src/dynamo/membership/failure-detector.ts',
    text: "if (isBroken || phi >= DOWN_PHI) return 'down';",
    becomes: '',
  },
  {
    name: 'a member that was down stays down',
    file: 'src/dynamo/membership/failure-detector.ts',
    text: "if (isBroken || phi >= DOWN_PHI) return 'down';",
    becomes:
      "if (isBroken || phi >= DOWN_PHI || this.#recordOf(member).state === 'down') return " +
      "'down';",
  },
  {
    name: 'a member that sends but answers nothing is taken for alive',
    oracle: /^not noticed:/,
    file: 'src/dynamo/membership/failure-detector.ts',
    text: 'return phi + this.#failuresOf(record, nowMs);',
    becomes: 'return phi;',
    // The defect shows in the phase after the faults, in which one node stays broken.
    faultProfile: [],
    nodes: 3,
    load: { clients: 1, sessions: 0, pipelines: 0, linear: 0, counters: 0 },
  },
];
