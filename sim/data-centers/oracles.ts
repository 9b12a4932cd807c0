// The oracles of the run with data centers. Apart from the queues of the links, they see only what
// clients and operators see.

import { messageOf } from '../../src/base/errors.ts';
import { isPresent } from '../../src/cluster/topology/topology.ts';
import { DEFAULT_KEYSPACE } from '../../src/dynamo/protocol/keyspace.ts';
import type { RedisDataCenters } from '../cluster/data-centers.ts';
import { type Clients, isError, type Write } from './clients.ts';
import { DATA_TYPES, type DataType, isFound, STRING } from './data-types.ts';
import { BYTES_PER_SECOND } from './plan.ts';
import type { Rule } from './violation.ts';

/** A link has drained if its queue takes less time than this. */
const QUEUE_MS_MAX = 250;
/** The time within which a write crosses a link that has drained. */
export const CROSSING_MS = 2_000;
const READS_PER_PIPELINE = 50;

export class Oracles {
  readonly #sim: RedisDataCenters;
  readonly #clients: Clients;
  readonly #report: (rule: Rule, text: string) => void;

  constructor(sim: RedisDataCenters, clients: Clients, report: (rule: Rule, text: string) => void) {
    this.#sim = sim;
    this.#clients = clients;
    this.#report = report;
  }

  /** Each of the nodes writes and reads all types. */
  async checkService(nodes: readonly string[]): Promise<void> {
    await forEachType(nodes, async (node, type) => {
      const write = await this.#clients.write(node, type);
      const reply = isError(write) ? write : await this.#find(node, write);
      if (isFound(reply)) return;
      this.#report('not served', `the ${type.name} on ${node}: ${format(reply)}`);
    });
  }

  /** What the status of a node calls served works there, and what it calls refused fails. */
  async checkStatus(nodes: readonly string[]): Promise<void> {
    await forEachType(nodes, async (node, type) => {
      if (type.reportedAs === undefined) return;
      const readClaims = () => {
        const served = this.#sim.node(node).served();
        return type.reportedAs === 'strings' ? served : served.majority;
      };
      const before = readClaims();
      const [reads, writes] = await Promise.all([
        this.#clients.send(node, [type.find(`${this.#sim.siteOf(node)}:${type.name}`, '0')]),
        this.#clients.write(node, type),
      ]);
      const replies = { reads, writes };
      for (const kind of ['reads', 'writes'] as const) {
        const claim = before[kind];
        const reply = replies[kind];
        if (claim !== readClaims()[kind] || claim !== (isError(reply) ? 'all' : 'none')) continue;
        const outcome = isError(reply) ? `gets ${reply.text}` : 'works';
        this.#report('wrong status', `${node} says ${kind}: ${claim}; the ${type.name} ${outcome}`);
      }
    });
  }

  /** A backup can begin on each of the nodes whose status says that it has a majority. */
  async checkBackup(nodes: readonly string[]): Promise<void> {
    const name = nodes.find((each) => this.#sim.node(each).served().majority.writes === 'all');
    if (name === undefined) return;
    try {
      await this.#sim.node(name).snapshots.take(DEFAULT_KEYSPACE.name);
    } catch (error) {
      this.#report('failed backup', `on ${name}: ${messageOf(error)}`);
    }
  }

  async checkWrites(nodes: readonly string[], writes: readonly Write[]): Promise<void> {
    await forEachType(nodes, async (node, type) => {
      const left = writes.filter((write) => write.type === type);
      while (left.length > 0) {
        const some = left.splice(0, READS_PER_PIPELINE);
        const reads = some.map(({ id, key }) => type.find(key, id));
        for (const [index, reply] of (await this.#clients.sendAll(node, reads)).entries()) {
          if (isFound(reply)) continue;
          const { acknowledgedMs, id, key } = some[index] as Write;
          const what = `${key} ${id} of ${acknowledgedMs.toFixed(1)} ms`;
          const rule = isError(reply) ? 'not served' : 'lost write';
          this.#report(rule, `${node} reads ${what} as ${format(reply)}`);
        }
      }
    });
  }

  /** No link has a long queue, in the network or in the nodes, and a new write soon crosses it. */
  async checkLinks(sites: readonly string[]): Promise<void> {
    const { world } = this.#sim;
    const [writer] = this.#sim.in(sites[0] as string) as [string];
    const write = await this.#clients.write(writer, STRING);
    await world.sleep(CROSSING_MS);
    for (const from of sites) {
      const links = this.#sim.in(from).flatMap((name) => {
        return this.#sim.node(name).metrics().dataCenterLinks;
      });
      for (const to of sites.filter((site) => site !== from)) {
        const inNodes = links.filter(({ name }) => name === to).map((link) => link.queuedBytes);
        const bytes = inNodes.reduce(
          (sum, each) => sum + each,
          this.#sim.link(from, to).bytesQueued,
        );
        if (bytes <= (QUEUE_MS_MAX / 1_000) * BYTES_PER_SECOND) continue;
        this.#report('congested link', `${bytes} bytes wait for ${from}>${to}`);
      }
    }
    for (const site of sites.slice(1)) {
      const reply = isError(write)
        ? write
        : await this.#find(this.#sim.in(site)[0] as string, write);
      if (isFound(reply)) continue;
      this.#report('congested link', `the ${site} reads a write of ${writer} as ${format(reply)}`);
    }
  }

  /** The lost nodes take no writes, and the survivors accept neither them nor their data. */
  async checkRefusal(
    survivors: readonly string[],
    { lostNodes, lateWrites }: { lostNodes: readonly string[]; lateWrites: readonly Write[] },
  ): Promise<void> {
    for (const node of lostNodes) {
      if (isError(await this.#clients.write(node, STRING))) continue;
      this.#report('accepted return', `${node} acknowledges a write that no survivor gets`);
    }
    for (const node of survivors) {
      for (const member of this.#sim.node(node).topology.members) {
        if (!lostNodes.includes(member.name) || !isPresent(member)) continue;
        this.#report('accepted return', `${node} counts ${member.name} as a member`);
      }
      const reads = lateWrites.map(({ id, key, type }) => type.find(key, id));
      const found = (await this.#clients.sendAll(node, reads)).findIndex(isFound);
      if (found < 0) continue;
      const { id, key } = lateWrites[found] as Write;
      this.#report('accepted return', `${node} has ${key} ${id}, which a lost node has taken`);
    }
  }

  #find(node: string, { id, key, type }: Write) {
    return this.#clients.send(node, [type.find(key, id)]);
  }
}

async function forEachType(
  nodes: readonly string[],
  check: (node: string, type: DataType) => Promise<void>,
): Promise<void> {
  await Promise.all(nodes.flatMap((node) => DATA_TYPES.map((type) => check(node, type))));
}

function format(reply: unknown): string {
  return isError(reply) ? reply.text : JSON.stringify(reply);
}
