// Logs and counts objects that grow too large, once each time a limit is crossed. It watches for
// many siblings (no client merges them), long contexts (coordinators crash while a primary is down)
// and contexts that had to be truncated.

import { printable } from '../../../base/byte-text.ts';
import type { Log } from '../../../base/host/host.ts';
import { ACTORS_WARNING_THRESHOLD } from '../../causality/pruning.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import { cutOf } from '../../causality/version-vector.ts';
import type { KeyAt } from '../../protocol/addressing.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';

/** Counts how often objects on this node exceeded each limit. */
export interface ObjectCounters {
  manySiblings: number;
  longContexts: number;
  contextsCut: number;
  /** Number of contexts that were shortened after all primaries had confirmed them. */
  contextsClosed: number;
}

const KEY_CHARACTERS_MAX = 100;

export class ObjectSizeMonitor {
  readonly counters: ObjectCounters = {
    manySiblings: 0,
    longContexts: 0,
    contextsCut: 0,
    contextsClosed: 0,
  };
  readonly #log: Log;

  constructor(log: Log) {
    this.#log = log;
  }

  note(keyspace: Keyspace, at: KeyAt, before: StoredObject, after: StoredObject): void {
    const { siblingsWarned } = keyspace.limits;
    const { siblings, context } = after;
    if (siblings.length > siblingsWarned && before.siblings.length <= siblingsWarned) {
      this.counters.manySiblings += 1;
      const fields = { ...nameOf(keyspace, at), siblings: siblings.length };
      this.#log.warn('many siblings', { ...fields, max: keyspace.limits.siblingsMax });
    }
    if (context.length <= ACTORS_WARNING_THRESHOLD) return;
    if (before.context.length <= ACTORS_WARNING_THRESHOLD) {
      this.counters.longContexts += 1;
      this.#log.warn('long context', { ...nameOf(keyspace, at), actors: context.length });
    }
    if (cutOf(context) > cutOf(before.context)) {
      this.counters.contextsCut += 1;
      const what = 'context cut: what was replaced may come back as a sibling';
      this.#log.error(what, { ...nameOf(keyspace, at), actors: context.length });
    }
  }
}

function nameOf(keyspace: Keyspace, { slot, key }: KeyAt) {
  const text = printable(key).slice(0, KEY_CHARACTERS_MAX);
  return { keyspace: keyspace.name, slot, key: text };
}
