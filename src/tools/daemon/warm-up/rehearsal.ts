// Runs common commands on a scratch cluster of three nodes inside this process. V8 compiles a
// function when it is first called, and optimizes it after thousands of calls. All instances of a
// class share that code, so the real node inherits it, in the roles of coordinator, replica, leader
// and follower.

import type { Duplex } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { ReplyError, ReplyParser } from '../../client/reply-parser.ts';
import { encodeCommand } from '../../client/resp-connection.ts';
import { memoryNetwork } from './memory-host.ts';
import { SCRATCH_NAMES, ScratchNode } from './scratch-node.ts';

type Command = readonly (string | number)[];

const VALUE = 'v'.repeat(100);
const KEYS = 250;
const POLL_MS = 5;

/** Each function returns the commands of one request for the key number `n`. */
const COMMON: readonly ((n: number) => Command[])[] = [
  (n) => [['SET', `string:${n}`, VALUE]],
  (n) => [['GET', `string:${n}`]],
  (n) => [['INCR', `counter:${n}`]],
  (n) => [['GET', `string:${n + 1}`]],
  (n) => [['HSET', `hash:${n >> 2}`, `field:${n % 4}`, VALUE]],
  (n) => [['GET', `string:${n >> 1}`]],
];
const OCCASIONAL: typeof COMMON = [
  (n) => [['SET', `session:${n}`, VALUE, 'EX', 3_600]],
  (n) => [['SET', `lock:${n}`, VALUE, 'NX', 'PX', 60_000]],
  (n) => [['MGET', `string:${n}`, `session:${n}`]],
  (n) => [['EXPIRE', `session:${n}`, 7_200]],
  (n) => [['DEL', `lock:${n}`]],
  (n) => [['HGET', `hash:${n >> 2}`, 'field:0']],
  (n) => [['HGETALL', `hash:${n >> 2}`]],
  (n) => [['LPUSH', `list:${n % 4}`, VALUE]],
  (n) => [['RPOP', `list:${n % 4}`]],
  (n) => [['SADD', `set:${n % 4}`, `member:${n}`]],
  (n) => [['ZADD', `ranks:${n % 4}`, n, `member:${n}`]],
  (n) => [['MULTI'], ['HINCRBY', `rate:${n}`, 'n', 1], ['EXPIRE', `rate:${n}`, 60], ['EXEC']],
  () => [['PING']],
];
/** One request in this many comes from OCCASIONAL instead of COMMON. */
const OCCASIONAL_PERIOD = 7;

/** Lone commands, concurrent clients and pipelines take different branches. */
const PHASES = [
  { clients: 1, depth: 1, requests: 60 },
  { clients: 6, depth: 1, requests: 240 },
  { clients: 12, depth: 5, requests: 300 },
] as const;

export interface RehearsalOptions {
  readonly rounds: number;
  readonly signal: AbortSignal;
  /** The rehearsal updates these counters as it goes. */
  readonly counts: { requests: number; errorReplies: number };
}

/**
 * Repeats the phases for `rounds` rounds, or until `signal` aborts. Resolves when the scratch nodes
 * are closed.
 */
export async function rehearse(options: RehearsalOptions): Promise<void> {
  const { rounds, signal } = options;
  const network = memoryNetwork();
  const nodes: ScratchNode[] = [];
  const load = new Load(nodes, options);
  try {
    for (const name of SCRATCH_NAMES) {
      if (!signal.aborted) nodes.push(await ScratchNode.start(name, network));
    }
    const isServing = ({ node }: ScratchNode) =>
      node.served().hasQuorum && node.slotsRebuilding === 0;
    while (!signal.aborted && !nodes.every(isServing)) await sleep(POLL_MS);
    for (let round = 0; round < rounds && !signal.aborted; round++) {
      for (const phase of PHASES) await load.run(phase);
      // A node that has restarted gets leaderships back, so it rehearses that too.
      const { self } = (nodes[round % nodes.length] as ScratchNode).node.cluster.status();
      for (const { node } of nodes) node.transferLeaderships(self);
    }
  } finally {
    await Promise.all(nodes.map((node) => node.close()));
  }
}

class Load {
  readonly #counts: RehearsalOptions['counts'];
  readonly #nodes: readonly ScratchNode[];
  readonly #signal: AbortSignal;
  #connectionCount = 0;

  constructor(nodes: readonly ScratchNode[], { counts, signal }: RehearsalOptions) {
    this.#counts = counts;
    this.#nodes = nodes;
    this.#signal = signal;
  }

  async run({ clients, depth, requests }: (typeof PHASES)[number]): Promise<void> {
    if (this.#signal.aborted) return;
    const end = this.#counts.requests + requests;
    const connections = Array.from({ length: clients }, () => {
      return (this.#nodes[this.#connectionCount++ % this.#nodes.length] as ScratchNode).connect();
    });
    const closeAll = () => {
      for (const connection of connections) connection.destroy();
    };
    this.#signal.addEventListener('abort', closeAll);
    await Promise.all(connections.map((connection) => this.#drive(connection, { depth, end })));
    this.#signal.removeEventListener('abort', closeAll);
  }

  /** Sends `depth` requests at a time, until all clients together have sent `end` requests. */
  #drive(connection: Duplex, { depth, end }: { depth: number; end: number }): Promise<void> {
    let awaitedReplies = 0;
    const sendNext = () => {
      if (this.#counts.requests >= end) return void connection.destroy();
      const commands = Array.from({ length: depth }, () =>
        commandsOf(this.#counts.requests++),
      ).flat();
      awaitedReplies = commands.length;
      connection.write(Buffer.concat(commands.map(encodeCommand)));
    };
    const parser = new ReplyParser((reply) => {
      if (reply instanceof ReplyError) this.#counts.errorReplies += 1;
      if (--awaitedReplies === 0) setImmediate(sendNext);
    });
    connection.on('data', (chunk: Buffer) => parser.push(chunk));
    sendNext();
    return new Promise((resolve) => connection.once('close', resolve));
  }
}

function commandsOf(request: number): Command[] {
  const turn = Math.floor(request / OCCASIONAL_PERIOD);
  const place = request % OCCASIONAL_PERIOD;
  const create = COMMON[place] ?? OCCASIONAL[turn % OCCASIONAL.length];
  const n = place < COMMON.length ? turn : Math.floor(turn / OCCASIONAL.length);
  return create?.(n % KEYS) ?? [];
}
