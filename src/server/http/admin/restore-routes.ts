// Routes through which a restore records its begin and its end, so that the same command may
// continue it (keyspace/bulk-load/unfinished-restores.ts).

import Type from 'typebox';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { SlotSet } from '../../../base/slot-set.ts';
import { findKeyspace, type Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import {
  RestoreSources,
  RestoreSurveyResponse,
  UnfinishedRestoresResponse,
} from '../../api/loads.ts';
import { exactObject, text } from '../../api/schema.ts';
import { NO_KEYSPACE, route } from '../route.ts';

export const RESTORE_ROUTES = [
  route('GET /v1/restores', {
    id: 'listRestores',
    summary: 'List the restores that have begun and not ended',
    returns: ['The unfinished restores.', UnfinishedRestoresResponse],
    async run({ node, view }) {
      const sources = await node.loads.restores.list();
      const named = view.store.keyspaces.flatMap(({ name, number }) => {
        const source = sources.get(number);
        return source === undefined ? [] : [[name, source] as const];
      });
      return { sources: Object.fromEntries(named) };
    },
  }),
  route('GET /v1/restores/:keyspace', {
    id: 'surveyRestore',
    summary: 'Find the slots in which keys may have been deleted since a restore began',
    description: 'The result stays valid only during a load, which makes purges wait.',
    returns: ['The slots.', RestoreSurveyResponse],
    async run({ node, keyspace }) {
      const { dated, doubtful, time } = await node.loads.restores.survey(keyspace.number);
      const encode = (slots: SlotSet) => slots.toBits().toString('base64');
      return { time, dated: encode(dated), doubtful: encode(doubtful) };
    },
  }),
  route('POST /v1/restores', {
    id: 'beginRestore',
    summary: 'Record that a restore has begun',
    description: 'The record of a keyspace lasts until the restore ends, or until a flush.',
    body: RestoreSources,
    returns: ['The records are durable.', Type.Object({})],
    problems: NO_KEYSPACE,
    async run({ node, body, view }) {
      const sources = Object.entries(body).map(([name, source]) => {
        return [findKeyspace(view.store.keyspaces, name).number, source] as const;
      });
      await node.loads.restores.begin(new Map(sources));
      return {};
    },
  }),
  route('DELETE /v1/restores', {
    id: 'endRestore',
    summary: 'Record that a restore has ended',
    query: exactObject({ keyspaces: text('The names of its keyspaces, separated by commas.') }),
    returns: ['The restore has ended.', Type.Object({})],
    problems: NO_KEYSPACE,
    async run({ node, query, view }) {
      await node.loads.restores.end(parseKeyspaceList(query.keyspaces, view.store.keyspaces));
      return {};
    },
  }),
];

/** Throws NO_SUCH_KEYSPACE. */
export function parseKeyspaceList(names: string, all: readonly Keyspace[]): KeyspaceNumber[] {
  return names.split(',').map((name) => findKeyspace(all, name).number);
}
