// Mutants of the pure rules by which a node reclaims disk space.

import type { Mutant } from '../mutant.ts';

export const RECLAIM_MUTANTS: readonly Mutant[] = [
  {
    name: 'an expired text takes over the expiry of a counter unless it is a stub',
    file: 'src/dynamo/causality/counter.ts',
    text: '(isStripped || (ownsExpiry && hasOrigins))',
    becomes: 'isStripped',
  },
  {
    name: 'a stub keeps the expiry of its value',
    file: 'src/dynamo/causality/expired-values.ts',
    text: 'expiresAt: STUB_EXPIRY, value: NO_BYTES',
    becomes: 'value: NO_BYTES',
  },
  {
    name: 'the intent of a transaction is stripped',
    file: 'src/dynamo/causality/expired-values.ts',
    text: 'return expiresAt > STUB_EXPIRY &&',
    becomes: 'return expiresAt >= STUB_EXPIRY &&',
  },
  {
    name: 'a stub forgets the context of its key',
    file: 'src/dynamo/causality/expired-values.ts',
    text: 'return { context: object.context, siblings };',
    becomes: 'return { context: [], siblings: [] };',
  },
  {
    name: 'a pointer forgets the expiry of its value',
    file: 'src/parts/storage/values/value-pointer.ts',
    text: 'writer.varint(expiresAt === NEVER ? 0 : expiresAt);',
    becomes: 'writer.varint(0);',
  },
];
