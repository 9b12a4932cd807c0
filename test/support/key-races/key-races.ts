// Clients that race on one key, for real and simulated nodes. key-history.ts checks their history.

import { SimRandom } from '../../../sim/world/sim-random.ts';
import type { HistoryTarget } from '../histories/history-recorder.ts';
import type { Instant, KeyCommand, KeyHistory, KeyOperation } from './key-history.ts';
import { decodeKeyReply, VALUE_TYPES, type ValueTypeName } from './value-types.ts';

/** Connections with the same remainder by `nodeCount` lead to the same node. */
export interface RaceTarget extends HistoryTarget {
  readonly nodeCount: number;
  readClocks(): Omit<Instant, 'order'>;
  pause(ms: number): Promise<unknown>;
}

interface Client {
  /** The commands from which the client draws. */
  readonly names: readonly KeyCommand['name'][];
  /** Defaults to the type of the race. */
  readonly type?: ValueTypeName;
  readonly pipelineMax?: number;
  /** Whether it uses the same node as the other clients with this flag. */
  readonly sharesNode?: boolean;
}

export interface KeyRace {
  readonly clients: readonly Client[];
  readonly type?: ValueTypeName;
  readonly expires?: boolean;
}

/** A value lives for a few round trips, so that many commands meet its expiry. */
const TTL_MS_MAX = 25;
/** The distance between two written values, which the increments of one history never cover. */
const VALUE_STEP = 10_000;

const SETTER: Client = { names: ['SET'] };
const READER: Client = { names: ['GET'] };
const COUNTER: Client = { names: ['INCR'] };
const TAKER: Client = { names: ['GETDEL', 'GETSET', 'DEL', 'SETNX'] };
const EDITOR: Client = { names: [...TAKER.names, 'INCR', 'INCR'] };
const NEIGHBOR: Client = { ...SETTER, sharesNode: true };
const PIPELINER: Client = { names: ['SET', 'SET', 'GET'], pipelineMax: 4 };
const EXTENDER: Client = { names: ['SET', 'PEXPIRE', 'PEXPIRE'] };
const EXPIRY: KeyRace = { clients: [EXTENDER, READER, READER, READER], expires: true };

export const KEY_RACES: Readonly<Record<string, KeyRace>> = {
  'SETs beside GET': { clients: [SETTER, SETTER, SETTER, READER, READER, READER] },
  'SETs beside INCR': { clients: [SETTER, SETTER, SETTER, COUNTER, COUNTER] },
  'INCRs beside GET': { clients: [COUNTER, COUNTER, READER, READER, READER] },
  'SETs beside GETDEL, GETSET, DEL and SET NX': { clients: [SETTER, SETTER, TAKER, TAKER, READER] },
  'SETs through one node': { clients: [NEIGHBOR, NEIGHBOR, COUNTER, EDITOR, READER] },
  'pipelined SETs': { clients: [PIPELINER, PIPELINER, PIPELINER, EDITOR, READER] },
  'large SETs': {
    clients: [SETTER, SETTER, { ...SETTER, type: 'string' }, TAKER, READER, READER],
    type: 'large string',
  },
  'SETs beside transactions': {
    clients: [
      SETTER,
      SETTER,
      { names: [...EDITOR.names, 'GET'], type: 'string in a transaction' },
      READER,
    ],
  },
  'SETs beside commands on several keys': {
    clients: [
      SETTER,
      SETTER,
      { names: ['SET', 'GET', 'DEL'], type: 'string among other keys' },
      READER,
    ],
  },
  'a string that expires': EXPIRY,
  'a counter that expires': { ...EXPIRY, clients: [EXTENDER, EXTENDER, COUNTER, READER, READER] },
  'a hash that expires': { ...EXPIRY, type: 'hash' },
  'a hash field that expires': { ...EXPIRY, type: 'hash field' },
  'a paged string that expires': { ...EXPIRY, type: 'paged string' },
};

/** Lets the clients send at least `count` commands for a new key, whose name is also the seed. */
export async function recordRace(
  target: RaceTarget,
  race: KeyRace,
  { count, key }: { readonly count: number; readonly key: string },
): Promise<KeyHistory> {
  const random = new SimRandom(key);
  const { nodeCount } = target;
  const sharedNode = random.between(0, nodeCount - 1);
  const meanPauseMs = random.pick([0, 1, 4]);
  let order = 0;
  let sentCount = 0;

  function drawPipeline({ names, pipelineMax = 1 }: Client): KeyCommand[] {
    const drawn = Array.from({ length: random.between(1, pipelineMax) }, () => random.pick(names));
    // Two reads in a row may change places ("What differs from Redis" in the guarantees).
    const ordered = drawn.filter((name, at) => name !== 'GET' || drawn[at - 1] !== 'GET');
    return ordered.map((name) => {
      const hasTtl = race.expires && (name === 'SET' || name === 'PEXPIRE');
      const ttlMs = hasTtl ? random.between(2, TTL_MS_MAX) : undefined;
      return { name, ttlMs, value: ++sentCount * VALUE_STEP };
    });
  }

  async function runClient(client: Client, index: number): Promise<KeyOperation[]> {
    const node = client.sharesNode ? sharedNode : random.between(0, nodeCount - 1);
    const spell = VALUE_TYPES[client.type ?? race.type ?? 'string'];
    const operations: KeyOperation[] = [];
    while (sentCount < count) {
      const commands = drawPipeline(client);
      const requests = commands
        .map((command) => spell(key, command))
        .map((words) => (words.length > 1 ? [['MULTI'], ...words, ['EXEC']] : words));
      const sent = { order: ++order, ...target.readClocks() };
      const replies = await target.send(index * nodeCount + node, requests.flat());
      const replied = { order: ++order, ...target.readClocks() };
      for (const [at, command] of commands.entries()) {
        const reply = decodeKeyReply(replies.splice(0, requests[at]!.length).at(-1)!);
        operations.push({ command, sent, replied, reply });
      }
      if (meanPauseMs > 0) await target.pause(random.exponential(meanPauseMs));
    }
    return operations;
  }

  return await Promise.all(race.clients.map(runClient));
}
