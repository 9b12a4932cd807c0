// Mutants of local disk space reclamation: stubs, the expiry horizon, garbage estimates and table
// rewrites.

import type { Mutant } from '../mutant.ts';

export const RECLAIM_MUTANTS: readonly Mutant[] = [
  {
    name: 'values are stripped by the clock of the node alone',
    file: 'src/node/expiry/expiry-horizon.ts',
    text: 'time.majorityMs() - graceMs',
    becomes: 'time.wallMs() - graceMs',
  },
  {
    name: 'an expired text takes over the expiry of a counter unless it is a stub',
    file: 'src/causality/counter.ts',
    text: '(isStripped || (ownsExpiry && hasOrigins))',
    becomes: 'isStripped',
  },
  {
    name: 'a small store is merged together with its dead bytes',
    file: 'src/storage/compaction/compactor.ts',
    text: 'reclaimer.planBefore(plan)',
    becomes: 'undefined',
  },
  {
    name: 'a stub keeps the expiry of its value',
    file: 'src/causality/expired-values.ts',
    text: 'expiresAt: STUB_EXPIRY, value: NO_VALUE',
    becomes: 'value: NO_VALUE',
  },
  {
    name: 'the intent of a transaction is stripped',
    file: 'src/causality/expired-values.ts',
    text: 'return expiresAt > STUB_EXPIRY &&',
    becomes: 'return expiresAt >= STUB_EXPIRY &&',
  },
  {
    name: 'a stub forgets the context of its key',
    file: 'src/causality/expired-values.ts',
    text: 'return { context: object.context, siblings };',
    becomes: 'return { context: [], siblings: [] };',
  },
  {
    name: 'values are stripped before their expiry is published',
    file: 'src/replication/replica/expiry/expiry-notifier.ts',
    text: '    return untilMs;\n',
    becomes: '    return Number.POSITIVE_INFINITY;\n',
  },
  {
    name: 'a rewrite keeps the entries of its masks as removals',
    file: 'src/storage/compaction/compaction-job.ts',
    text: 'entry.value === MASKED ? undefined : outputs.add(entry)',
    becomes: 'outputs.add(entry)',
  },
  {
    name: 'a pointer forgets the expiry of its value',
    file: 'src/storage/values/value-pointer.ts',
    text: 'writer.varint(expiresAt === NEVER ? 0 : expiresAt);',
    becomes: 'writer.varint(0);',
  },
  {
    name: 'an idle flush leaves the current log segment',
    file: 'src/storage/log-structured-engine.ts',
    text: '    this.#log.append([], 0);\n',
    becomes: '',
  },
];
