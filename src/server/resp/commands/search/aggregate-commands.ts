// The commands FT.AGGREGATE, FT.CURSOR and FT.TAGVALS. They run like FT.SEARCH, on this node's copy
// of the index (running-query.ts).

import { toByteString } from '../../../../base/byte-strings.ts';
import { listQueryFields } from '../../../../cluster/node/search/used-fields.ts';
import { parseAggregateRequest } from '../../../../parts/search/aggregate/aggregate-request.ts';
import { RowBatch } from '../../../../parts/search/aggregate/aggregation.ts';
import { type Plan, planAggregation } from '../../../../parts/search/aggregate/plan.ts';
import { findTagField } from '../../../../parts/search/aggregate/tag-values.ts';
import type { IndexDefinition } from '../../../../parts/search/definition.ts';
import {
  abbreviate,
  OptionReader,
  parseCount,
  refuse,
} from '../../../../parts/search/option-reader.ts';
import type { Field } from '../../../../parts/search/schema-field.ts';
import { ARGUMENTS_MAX } from '../../../../parts/search/search-request.ts';
import { CONTAINER } from '../../../../redis/commands/command.ts';
import { bytesOf, OK, type Reply } from '../../../../redis/commands/replies/reply.ts';
import {
  type AggregateResult,
  aggregateReply,
  tagsReply,
} from '../../../../redis/commands/search/aggregate-replies.ts';
import { AggregationRights } from '../../../../redis/commands/search/aggregation-rights.ts';
import { findReadableKeys } from '../../../../redis/commands/search/index-rights.ts';
import { prepareKeyUses } from '../../../../redis/commands/search/key-uses.ts';
import type { RowTraits } from '../../../../redis/commands/traits.ts';
import type { ClientCall, ServerRow } from '../../../../redis/server-state/client-call.ts';
import type { CursorOwner } from '../../../../redis/server-state/open-cursors.ts';
import { fillBatch, openCursor } from './aggregation-batches.ts';
import { abandonCursor, type CursorName, sendCursorRequest } from './cursor-requests.ts';
import { RunningQuery } from './running-query.ts';
import { INDEX_READ, INDEX_USE, indexNameOf, type SearchRow, toServerRow } from './search-call.ts';

/** The objects of an empty pipeline, and those that one byte of a query or a step can become. */
const PLAN_BYTES = 8 * 1024;
const PLAN_BYTES_PER_BYTE = 16;

/** The commands on a cursor run in the order of their pipeline. */
const CURSOR_USE: RowTraits = { ...INDEX_USE, order: 'barrier' };

function asQuery(
  work: (call: ClientCall, query: RunningQuery) => Promise<Reply>,
): SearchRow['run'] {
  return (call, search) => RunningQuery.answer(call, search, (query) => work(call, query));
}

export const AGGREGATE_ROWS: readonly ServerRow[] = [
  toServerRow({
    ...INDEX_READ,
    name: 'ft.aggregate',
    arity: -3,
    traits: { ...INDEX_USE, carriesData: true, argumentsMax: ARGUMENTS_MAX },
    syntax: 'index query [LOAD | GROUPBY | APPLY | FILTER | SORTBY | LIMIT ...] [WITHCURSOR]',
    summary: 'Groups, transforms and sorts the documents that a query finds.',
    complexity: 'O(N log N) for N matches',
    run: asQuery(aggregate),
  }),
  {
    ...CONTAINER,
    name: 'ft.cursor',
    traits: CURSOR_USE,
    summary: 'The commands on the cursors of FT.AGGREGATE.',
    since: '8.0.0',
    complexity: 'O(1)',
    helpCategories: '@slow',
    subcommands: [
      toServerRow({
        ...INDEX_READ,
        name: 'read',
        arity: -4,
        traits: CURSOR_USE,
        syntax: 'index cursor [COUNT count]',
        summary: 'Returns the next rows of an aggregation, through any node.',
        complexity: 'O(N) for N rows',
        run: asQuery(readCursor),
      }),
      toServerRow({
        ...INDEX_READ,
        name: 'del',
        arity: 4,
        traits: CURSOR_USE,
        syntax: 'index cursor',
        summary: 'Closes a cursor before its end.',
        run: asQuery(deleteCursor),
      }),
    ],
  },
  toServerRow({
    ...INDEX_READ,
    name: 'ft.tagvals',
    arity: 3,
    categories: '@read @slow @dangerous @search',
    syntax: 'index field',
    summary: 'Lists the distinct values of a TAG field.',
    complexity: 'O(N) for N tags',
    run: asQuery(listTags),
  }),
];

async function aggregate(call: ClientCall, query: RunningQuery): Promise<Reply> {
  const prepare = (definition: IndexDefinition) => {
    findReadableKeys(call, definition);
    const request = parseAggregateRequest(definition, call.args.slice(2));
    return { plan: planAggregation(definition, request), timeoutMs: request.search.timeoutMs };
  };
  const opened = await query.openSnapshot(indexNameOf(call), prepare, ({ plan }) =>
    listPlanFields(plan),
  );
  const { index } = opened;
  const { plan } = opened.prepared;
  const rights = new AggregationRights(call, index.definition);
  const aggregation = index.aggregate(plan, {
    nowMs: call.store.wallMs(),
    mayRead: rights.mayRead,
    snapshot: opened.snapshot,
    seed: call.server.random.u32(),
  });
  const source = {
    aggregation,
    rights,
    recordUses: prepareKeyUses(call),
    open: async () => opened,
  };
  if (plan.request.cursor !== undefined) {
    const planBytes = PLAN_BYTES + PLAN_BYTES_PER_BYTE * bytesOf(call.args);
    const result = await openCursor(call, query, { ...source, ...plan.request.cursor, planBytes });
    return replyWithBatch(call, query, result);
  }
  const batch = new RowBatch();
  try {
    await fillBatch(query, source, batch);
  } finally {
    aggregation.close();
  }
  query.add(-aggregation.bytes);
  const result = { total: aggregation.total ?? batch.rows.length, rows: batch.rows };
  return query.run(aggregateReply({ ...result, cursorId: undefined }, call.session));
}

function listPlanFields({ request, inputs }: Plan): Field[] {
  const loaded = inputs.flatMap(({ origin }) => ('field' in origin ? [origin.field] : []));
  return [...listQueryFields(request.search.query), ...loaded];
}

async function readCursor(call: ClientCall, query: RunningQuery): Promise<Reply> {
  const reader = new OptionReader(call.args.slice(4));
  let count = 0;
  if (reader.skip('COUNT')) {
    const text = reader.readText('COUNT');
    count = parseCount(text) ?? refuse(`Bad value for COUNT: \`${abbreviate(text)}\``);
  }
  if (!reader.isAtEnd) refuse(`Unknown argument \`${abbreviate(reader.readText('READ'))}\``);
  const request = { ...nameCursor(call), count: Math.min(count, Number.MAX_SAFE_INTEGER) };
  const result = await sendCursorRequest(call, query, { ...request, action: 'read' });
  return replyWithBatch(call, query, result);
}

/** If the rows do not reach the client, the cursor ends, because its next read would skip them. */
async function replyWithBatch(
  call: ClientCall,
  query: RunningQuery,
  result: AggregateResult,
): Promise<Reply> {
  try {
    return await query.run(aggregateReply(result, call.session));
  } catch (error) {
    if (result.cursorId) abandonCursor(call, { ...nameOwner(call), id: result.cursorId });
    throw error;
  }
}

async function deleteCursor(call: ClientCall, query: RunningQuery): Promise<Reply> {
  await sendCursorRequest(call, query, { ...nameCursor(call), count: 0, action: 'delete' });
  return OK;
}

/** As in Redis, the name of the index does not matter. */
function nameCursor(call: ClientCall): CursorName {
  const id = parseCount(toByteString(call.args[3] as Buffer));
  if (id === undefined || !Number.isSafeInteger(id)) return refuse('Bad cursor ID');
  return { ...nameOwner(call), id };
}

function nameOwner(call: ClientCall): CursorOwner {
  return { user: call.session.account.name, database: indexNameOf(call).database };
}

async function listTags(call: ClientCall, query: RunningQuery): Promise<Reply> {
  const prepare = (definition: IndexDefinition) => {
    findReadableKeys(call, definition);
    const field = findTagField(definition, toByteString(call.args[2] as Buffer));
    return { field, timeoutMs: undefined };
  };
  const opened = await query.openSnapshot(indexNameOf(call), prepare, ({ field }) => [field]);
  const { index, prepared, snapshot } = opened;
  const rights = new AggregationRights(call, index.definition);
  const options = { nowMs: call.store.wallMs(), mayRead: rights.mayRead, memory: query, snapshot };
  const { tags, keys } = await query.run(index.listTags(prepared.field, options));
  await query.run(rights.recheck(keys));
  return query.run(tagsReply(tags, call.session));
}
