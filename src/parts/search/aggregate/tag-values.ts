// Lists the distinct tags of a field for FT.TAGVALS.

import type { Steps } from '../../datatypes/steps.ts';
import type { IndexDefinition } from '../definition.ts';
import type { DocumentStore } from '../document-store.ts';
import { refuse } from '../option-reader.ts';
import type { MemoryMeter } from '../result-page.ts';
import type { Field } from '../schema-field.ts';
import type { Visibility } from '../selection/matches.ts';
import { COSTS, WorkMeter } from '../work-meter.ts';

/** A tag and its key in two lists, and the tag in the reply. */
const TAG_BYTES = 96;

export interface TagValues {
  /** In the order of their bytes. */
  readonly tags: string[];
  /** For each tag, the key of a visible document that has it. */
  readonly keys: string[];
}

export interface TagOptions extends Visibility {
  readonly memory: MemoryMeter;
}

export function findTagField({ fieldsByName }: IndexDefinition, name: string): Field {
  const field = fieldsByName.get(name) ?? refuse('No such field');
  return field.kind === 'TAG' ? field : refuse('Not a tag field');
}

export function* listTagValues(
  store: DocumentStore,
  field: Field,
  { nowMs, mayRead, memory, snapshot = store.openSnapshot() }: TagOptions,
): Steps<TagValues> {
  const values: TagValues = { tags: [], keys: [] };
  const meter = new WorkMeter();
  try {
    for (const { value, documents } of store.getDictionary(field).iterateFrom('')) {
      for (const document of documents) {
        meter.charge(4 * COSTS.visit);
        if (meter.isStepOver()) yield;
        if (!snapshot.documents.has(document.number) || document.expiresAtMs <= nowMs) continue;
        if (mayRead?.(document.key) === false) continue;
        const tag = value as string;
        memory.add(TAG_BYTES + tag.length);
        values.tags.push(tag);
        values.keys.push(document.key);
        break;
      }
    }
  } finally {
    snapshot.close();
  }
  return values;
}
