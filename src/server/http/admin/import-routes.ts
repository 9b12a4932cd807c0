// Routes through which an import records that it has finished, so that a later import notices that
// it may bring back deleted keys (keyspace/bulk-load/finished-imports.ts).

import Type from 'typebox';
import { LastImport } from '../../api/loads.ts';
import { route } from '../route.ts';

export const IMPORT_ROUTES = [
  route('GET /v1/keyspaces/:keyspace/last-import', {
    id: 'getLastImport',
    summary: 'Read the record of the last finished import',
    right: 'load',
    isLogged: false,
    returns: ['The record.', LastImport],
    async run({ node, keyspace }) {
      const source = await node.loads.imports.read(keyspace.number);
      return source === undefined ? {} : { source };
    },
  }),
  route('PUT /v1/keyspaces/:keyspace/last-import', {
    id: 'setLastImport',
    summary: 'Record that an import has finished, or remove the record',
    description: 'A flush also removes the record.',
    right: 'load',
    isLogged: false,
    body: LastImport,
    returns: ['The live nodes have stored the record.', Type.Object({})],
    async run({ node, keyspace, body }) {
      await node.loads.imports.write(keyspace.number, body.source);
      return {};
    },
  }),
];
