// The code under test in the model of an active-active key, and the canaries: the same code with
// one defect each, which the model must detect.

import { compareDots } from '../../../src/dynamo/causality/dot.ts';
import type { EntryTable } from '../../../src/dynamo/causality/entry-table.ts';
import { stripExpired } from '../../../src/dynamo/causality/expired-values.ts';
import { trimmed } from '../../../src/dynamo/causality/pruning.ts';
import { type Renumbering, renumbered } from '../../../src/dynamo/causality/renumbering.ts';
import { keepLatest, mergeObjects } from '../../../src/dynamo/causality/siblings.ts';
import type { Sibling, StoredObject } from '../../../src/dynamo/causality/stored-object.ts';
import { mergeVectors } from '../../../src/dynamo/causality/version-vector.ts';
import { withTable } from '../../../src/dynamo/crdt/active-write.ts';
import { withPassedExpiries } from '../../../src/dynamo/crdt/passed-expiries.ts';
import {
  baseOf,
  contentOf,
  floorsOf,
  groupByName,
  latestOf,
} from '../../../src/dynamo/crdt/shown-value.ts';
import { siblingOf, tableOf, withShownValues } from '../../../src/dynamo/crdt/sibling-tables.ts';
import {
  type DecidedWrite,
  type NextObjectOptions,
  nextObject,
} from '../../../src/dynamo/objects/next-object.ts';
import { DEFAULT_KEYSPACE, mergeCopies } from '../../../src/dynamo/protocol/keyspace.ts';
import { KEYSPACE } from './commands.ts';

export interface Rules {
  write(known: StoredObject, write: DecidedWrite, options: NextObjectOptions): StoredObject;
  merge(a: StoredObject, b: StoredObject): StoredObject;
  strip(object: StoredObject, horizonMs: number): StoredObject;
  renumber(object: StoredObject, renumbering: Renumbering): StoredObject;
  load(sibling: Sibling): Sibling;
}

export const RULES: Rules = {
  write: (known, write, options) => nextObject(KEYSPACE, known, write, options).object,
  merge: (a, b) => mergeCopies(KEYSPACE, a, b),
  strip: stripExpired,
  renumber: renumbered,
  load: withTable,
};

/** Returns the table of a sibling with all its values. */
export function wholeTableOf(sibling: Sibling): EntryTable {
  const table = tableOf(sibling);
  return { ...table, entries: withShownValues(table.entries, sibling) };
}

function editTable(object: StoredObject, edit: (table: EntryTable) => Partial<EntryTable>) {
  const siblings = object.siblings.map((sibling) => {
    if (sibling.table === undefined) return sibling;
    const table = wholeTableOf(sibling);
    return siblingOf({ ...table, ...edit(table) });
  });
  return { ...object, siblings };
}

function mergeAndEdit(edit: (table: EntryTable) => Partial<EntryTable>): Partial<Rules> {
  return { merge: (a, b) => editTable(RULES.merge(a, b), edit) };
}

function withoutTables(object: StoredObject): StoredObject {
  return { ...object, siblings: object.siblings.map((each) => ({ ...each, table: undefined })) };
}

export const CANARIES: Readonly<Record<string, Partial<Rules>>> = {
  'a merge keeps one dot for each element': mergeAndEdit(({ entries }) => {
    const bases = new Set(entries.flatMap(({ type }) => groupByName(entries, type).map(baseOf)));
    return { entries: entries.filter((entry) => entry.run !== undefined || bases.has(entry)) };
  }),
  'a merge drops the losing type': mergeAndEdit(({ entries }) => {
    const content = contentOf(entries);
    return { entries: entries.filter(({ type }) => content === 'logged' || type === content) };
  }),
  'a merge keeps only the latest version': mergeAndEdit(({ versions }) => {
    return { versions: [latestOf(versions)!] };
  }),
  'a string takes an expiry from a write that has not seen it': mergeAndEdit(({ versions }) => {
    const { floor } = floorsOf(versions);
    return {
      versions: versions.map((each) => (each.time < floor.time ? each : { ...each, floor })),
    };
  }),
  'a passed expiry takes later writes with it': mergeAndEdit(({ versions }) => {
    return { versions: versions.map((each) => ({ ...each, mayBeStub: true })) };
  }),
  'a late setting of the expiry revives a value': mergeAndEdit(({ versions }) => {
    return { versions: versions.map((each) => ({ ...each, firstExpiryTime: 0 })) };
  }),
  'a repeated extension counts as late': mergeAndEdit(({ versions }) => {
    return { versions: versions.map((each) => ({ ...each, firstExpiryTime: each.expiryTime })) };
  }),
  'a merge drops the entries before a passed expiry': mergeAndEdit((table) => {
    return { entries: withPassedExpiries(table).entries };
  }),
  'a merge trusts the expiry of a stub': mergeAndEdit(({ versions }) => {
    return { versions: versions.map((each) => ({ ...each, mayBeStub: false })) };
  }),
  'a merge forgets which increments a removal has seen': mergeAndEdit(() => ({ resets: [] })),
  'a merge takes equal dots for equal values': {
    merge(a, b) {
      const [ours] = a.siblings;
      const [theirs] = b.siblings;
      if (!ours || !theirs || compareDots(ours.dot, theirs.dot) !== 0) return RULES.merge(a, b);
      return { ...a, context: mergeVectors(a.context, b.context) };
    },
  },
  'a purged key merges as with the rule latest': {
    merge(a, b) {
      const isAbsent = a.siblings.length === 0 || b.siblings.length === 0;
      return isAbsent ? keepLatest(mergeObjects(a, b)) : RULES.merge(a, b);
    },
  },
  'the context of a table is cut': {
    write(known, write, options) {
      const { context, siblings } = RULES.write(known, write, options);
      return { context: trimmed(context, siblings), siblings };
    },
  },
  'an expired value with a table becomes a stub': {
    strip(object, horizonMs) {
      const isExpired = object.siblings.some(
        (each) => each.expiresAt > 0 && each.expiresAt <= horizonMs,
      );
      return isExpired ? stripExpired(withoutTables(object), horizonMs) : object;
    },
  },
  'a loaded collection has no table, and so becomes a stub': { load: (sibling) => sibling },
  'the entries keep their provisional positions': {
    renumber(object, renumbering) {
      const { context, siblings } = renumbered(object, renumbering);
      return { context, siblings: [{ ...siblings[0]!, table: object.siblings[0]!.table }] };
    },
  },
  'the removal of the last element is a DEL': {
    write(known, write, options) {
      return RULES.write(
        known,
        write.isTombstone ? { ...write, changes: undefined } : write,
        options,
      );
    },
  },
  'a DEL erases a lock that it has not seen': {
    write(known, write, options) {
      const object = RULES.write(known, write, options);
      if (!write.isTombstone || write.changes !== undefined) return object;
      return editTable(object, ({ versions }) => {
        return { versions: versions.map((version) => ({ ...version, floor: version })) };
      });
    },
  },
  'an expiry change writes the old string again': {
    write(known, write, options) {
      const isRewrite = write.effect === 'expire' && !write.previous?.isCollection;
      return RULES.write(known, isRewrite ? { ...write, effect: undefined } : write, options);
    },
  },
  'a write of an equal value gets no dot': {
    write(known, write, options) {
      const isEqual =
        write.changes && known.siblings[0]?.value.equals(write.value) && write.previous;
      const changes = { isCleared: false, elements: [] };
      return RULES.write(known, isEqual ? { ...write, changes } : write, options);
    },
  },
  'a string has an origin, as in other keyspaces': {
    write(known, write, options) {
      if (write.isCollection || known.siblings[0]?.table) return RULES.write(known, write, options);
      return nextObject(DEFAULT_KEYSPACE, known, write, {
        ...options,
        order: 'derived',
        mayCount: false,
      }).object;
    },
  },
};
