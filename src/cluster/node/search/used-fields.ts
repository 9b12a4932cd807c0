// Finds the fields on which a query depends. After FT.ALTER, a query that needs no added field runs
// on the earlier index, and does not wait for the build.

import type { IndexDefinition } from '../../../parts/search/definition.ts';
import type { Clause, Query } from '../../../parts/search/query.ts';
import type { Field } from '../../../parts/search/schema-field.ts';
import type { SearchRequest } from '../../../parts/search/search-request.ts';

/** Returns the fields that FT.SEARCH tests, sorts by or returns by name. */
export function listRequestFields({ columns, query, sortOrder }: SearchRequest): Field[] {
  const shown = sortOrder === undefined ? columns : [...columns, sortOrder.column];
  const shownFields = shown.flatMap((column) => (column.kind === 'field' ? [column.field] : []));
  return [...listQueryFields(query), ...shownFields];
}

/** A word that names no field needs all text fields. */
export function listQueryFields({ filter, nearest }: Query): Field[] {
  const fields = new Set<Field>(nearest === undefined ? [] : [nearest.field]);
  const visit = (clause: Clause): void => {
    if ('children' in clause) clause.children.forEach(visit);
    else if ('child' in clause) visit(clause.child);
    else if ('probe' in clause) fields.add(clause.probe.field);
    else if ('field' in clause) fields.add(clause.field);
    else if ('fields' in clause) for (const field of clause.fields) fields.add(field);
    else clause.kind satisfies 'all' | 'none';
  };
  visit(filter);
  return [...fields];
}

/** Whether `later` differs from `earlier` only by further fields. */
export function extendsDefinition(later: IndexDefinition, earlier: IndexDefinition): boolean {
  const count = earlier.fields.length;
  if (later.name !== earlier.name || later.fields.length <= count) return false;
  return formatDefinition(later, count) === formatDefinition(earlier, count);
}

/** Leaves out all that is derived from other parts, such as the parsed paths. */
function formatDefinition(definition: IndexDefinition, fieldCount: number): string {
  const fields = definition.fields.slice(0, fieldCount);
  const derived = { fieldRanges: undefined, fieldsByName: undefined, locations: undefined };
  const parts = { ...definition, ...derived, fields };
  return JSON.stringify(parts, (name, value) => {
    if (name === 'path') return undefined;
    return value instanceof Set || value instanceof Map ? [...value] : value;
  });
}
