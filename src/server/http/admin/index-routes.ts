// The route that lists the search indexes. It builds no index, and waits for none.

import { printable } from '../../../base/byte-text.ts';
import { type IndexRecord, nameOfIndex } from '../../../cluster/topology/index-records.ts';
import { databaseOf } from '../../../dynamo/protocol/keyspace.ts';
import { type IndexDefinition, parseRecordedDefinition } from '../../../parts/search/definition.ts';
import type { Field } from '../../../parts/search/schema-field.ts';
import { mayDescribeIndex } from '../../../redis/commands/search/index-rights.ts';
import { type IndexCopy, IndexesResponse } from '../../api/indexes.ts';
import { route } from '../route.ts';
import { accountOf } from '../route-rights.ts';

const ABSENT = { state: 'absent', documents: 0, memoryBytes: 0 } as const;

export const INDEXES_ROUTE = route('GET /v1/indexes', {
  id: 'listIndexes',
  summary: 'Get the search indexes, with their documents, memory and state on each node',
  description: 'It lists the indexes for which the user may run `FT.INFO`.',
  right: 'ft.info',
  returns: ['The indexes.', IndexesResponse],
  async run({ reporter, request, view: { store } }) {
    const { reports, missing } = await reporter.gather('indexes');
    const { rights } = accountOf(request);
    const listCopies = (record: IndexRecord) =>
      reports.map(({ name: node, report }): IndexCopy => {
        const held = report.indexes.find(({ database, name }) => {
          return database === record.database && name === nameOfIndex(record);
        });
        const { documents, memoryBytes, state } = held ?? ABSENT;
        return { node, state, documents, memoryBytes };
      });
    const indexes = (store.search?.definitions.known ?? []).flatMap((record) => {
      const keyspace = store.keyspaces.find((each) => databaseOf(each) === record.database);
      const definition = parseRecordedDefinition(record.words);
      if (!keyspace || !mayDescribeIndex(rights, record.database, definition)) return [];
      const description = describeIndex(record, definition);
      return { ...description, keyspace: keyspace.name, copies: listCopies(record) };
    });
    const nodes = reports.map(({ name, report: { memoryBytes, memoryBytesMax } }) => {
      return { name, memoryBytes, memoryBytesMax };
    });
    return { indexes, nodes: rights.allows('info') ? nodes : undefined, missing };
  },
});

function describeIndex({ aliases = [], database }: IndexRecord, definition: IndexDefinition) {
  return {
    ...describeName(definition.name),
    database,
    aliases: aliases.map((alias) => printable(alias)),
    keyType: definition.keyType,
    prefixes: definition.prefixes.map((prefix) => printable(prefix)),
    fields: definition.fields.map((field) => ({
      ...describeName(field.name),
      identifier: printable(field.identifier),
      kind: field.kind,
      options: listOptions(field),
    })),
  };
}

function describeName(name: string) {
  return { name: printable(name), encodedName: Buffer.from(name, 'latin1').toString('base64') };
}

function listOptions(field: Field): string[] {
  if (field.kind !== 'VECTOR') return [...field.flags];
  const { algorithm, dimensions, elementType, metric } = field;
  return [algorithm, elementType, `DIM ${dimensions}`, metric, ...field.flags];
}
