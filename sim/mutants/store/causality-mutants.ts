// Mutants of dots, version vectors, siblings, conflict rules and pruning.

import type { Mutant } from '../mutant.ts';

export const CAUSALITY_MUTANTS: readonly Mutant[] = [
  {
    name: 'a merge keeps siblings that the other copy has replaced',
    file: 'src/dynamo/causality/siblings.ts',
    text: 'const survives = isShared || !covers(other.context, sibling.dot);',
    becomes: 'const survives = true;',
  },
  {
    name: 'a merge keeps only siblings that both copies have',
    file: 'src/dynamo/causality/siblings.ts',
    text: 'const survives = isShared || !covers(other.context, sibling.dot);',
    becomes: 'const survives = isShared || other.siblings.length === 0;',
  },
  {
    name: 'a write replaces nothing that its writer has seen',
    file: 'src/dynamo/causality/siblings.ts',
    text: 'if (!covers(seen, other.dot)) siblings.push(other);',
    becomes: 'siblings.push(other);',
  },
  {
    name: 'a write replaces what its writer has not seen',
    file: 'src/dynamo/causality/siblings.ts',
    text: 'if (!covers(seen, other.dot)) siblings.push(other);',
    becomes: 'if (!covers(known, other.dot)) siblings.push(other);',
  },
  {
    name: 'the context of a single sibling covers only that sibling',
    file: 'src/dynamo/causality/siblings.ts',
    text: 'return { context: trimmed(withDot(known, sibling.dot), siblings), siblings };',
    becomes:
      'if (siblings.length === 1) return { context: [sibling.dot], siblings };\n' +
      '  return { context: trimmed(withDot(known, sibling.dot), siblings), siblings };',
  },
  {
    name: 'the rule latest keeps the oldest of concurrent values',
    file: 'src/dynamo/causality/siblings.ts',
    text: 'if (newestFirst(sibling, latest!) < 0) latest = sibling;',
    becomes: 'if (newestFirst(sibling, latest!) > 0) latest = sibling;',
    faultProfile: ['hasPartitions', 'hasClogs'],
  },
  {
    name: 'the rule latest forgets the dots of the siblings that it drops',
    file: 'src/dynamo/causality/siblings.ts',
    text:
      '  const siblings = [latestOf(object)!];\n' +
      '  return { context: trimmed(object.context, siblings), siblings };',
    becomes:
      '  const siblings = [latestOf(object)!];\n' +
      '  return { context: [siblings[0]!.dot], siblings };',
  },
  {
    name: 'a version vector covers one write too many',
    file: 'src/dynamo/causality/version-vector.ts',
    text: 'if (entry.actor === dot.actor) return entry.counter >= dot.counter;',
    becomes: 'if (entry.actor === dot.actor) return entry.counter + 1 >= dot.counter;',
  },
  {
    name: 'merged version vectors keep the lower counter of an actor',
    file: 'src/dynamo/causality/version-vector.ts',
    text: 'const greater = a.counter >= b.counter ? a : b;',
    becomes: 'const greater = a.counter < b.counter ? a : b;',
  },
  {
    name: 'an incarnation is closed while a sibling of it is left',
    file: 'src/dynamo/causality/pruning.ts',
    text: 'siblings.every(({ dot }) => dot.actor >= entry.actor || !isSameNode(dot, entry));',
    becomes: 'siblings.length > 0;',
  },
  {
    name: 'two writes in eight get the same dot',
    file: 'src/dynamo/replication/replica/own-actor.ts',
    text: '  nextDot(): Dot {\n    this.#counter += 1;',
    becomes: '  nextDot(): Dot {\n    this.#counter += this.#counter % 8 === 7 ? 0 : 1;',
  },
  {
    name: 'a node does not notice that it has forgotten writes of its own',
    file: 'src/dynamo/replication/replica/own-actor.ts',
    text: 'if (!isAheadOf(context, this.last)) return false;',
    becomes: 'if (isAheadOf(context, this.last) || true) return false;',
  },
  {
    name: 'a start keeps the incarnation of the last one',
    file: 'src/parts/storage/open-engine.ts',
    text: 'await maybeRenewIdentity(host, before, before.incarnation)',
    becomes: '{ ...before, closedAt: undefined }',
  },
  {
    name: 'a merge loses what the other side of a split has counted',
    oracle: /^counted wrong:/,
    firstSeed: 4,
    file: 'src/dynamo/causality/counter.ts',
    text: 'if (!covers(other.context, { actor, counter: last })) return true;',
    becomes: 'if (!covers(other.context, { actor, counter: last })) return false;',
    faultProfile: ['hasPartitions', 'hasIslands'],
    nodes: 5,
    load: { clients: 2, sessions: 0, pipelines: 0, linear: 0, counters: 4 },
  },
];
