// Limits the memory and the work of the assemblies on one node. Reads of a whole string that have
// found the same object share an assembly, whose result is at least as new as that object. Other
// large assemblies wait for room, like the edits that create large values.

import { isPagedString, sizeOfValue } from '../../../parts/datatypes/envelope.ts';
import { countBytes, resolveRanges } from '../../../parts/datatypes/strings/excerpt.ts';
import { createEditQueue } from '../../admission/growing-edits.ts';
import { encodeObject } from '../../causality/object-format.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { type AssemblyOptions, StringAssembly } from './string-assembly.ts';

type ReadOptions = Omit<AssemblyOptions, 'deadlineMs'>;
type Assembled = Promise<StoredObject | undefined>;

export class StringReads {
  readonly #context: ReplicationContext;
  readonly #queue = createEditQueue();
  /** The assemblies of whole strings in progress, by their object and key. */
  readonly #shared = new Map<string, Assembled>();

  constructor(context: ReplicationContext) {
    this.#context = context;
  }

  /** See StringAssembly.run(). */
  read(object: StoredObject, options: ReadOptions): Assembled {
    const { at, ranges } = options;
    if (ranges !== undefined || object.siblings.length > 1) return this.#assemble(object, options);
    const bytes = Buffer.concat([encodeObject(object), at.key]);
    const name = `${at.keyspace}:${bytes.toString('latin1')}`;
    return this.#shared.getOrInsertComputed(name, () =>
      this.#assemble(object, options).finally(() => this.#shared.delete(name)),
    );
  }

  async #assemble(object: StoredObject, options: ReadOptions): Assembled {
    const { clock, requestMs } = this.#context;
    const heads = object.siblings.filter(isPagedString);
    const extents = heads.flatMap((head) => resolveRanges(options.ranges, sizeOfValue(head)));
    return await this.#queue.run(countBytes(extents), () => {
      const deadlineMs = clock.monotonicMs() + requestMs;
      return new StringAssembly(this.#context, object, { ...options, deadlineMs }).run();
    });
  }
}
