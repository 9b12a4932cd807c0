// Changes keyspaces while clients are running and members come and go (moves.ts). The keyspaces of
// the clients get 3 to 5 copies, with majority quorums, so all oracles apply throughout. Another
// keyspace is created, written, dropped and created again, always under the same name and number.
//
// Oracle "outlived its keyspace": that keyspace never returns a value from before a drop. It is
// dropped at the end, so the oracles of the disks find any copy that is left.

import type { KeyspaceNumber } from '../../src/base/ids.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import { findRecord } from '../../src/cluster/topology/keyspace-records.ts';
import { DEFAULT_KEYSPACE, type Keyspace, PRESETS } from '../../src/dynamo/protocol/keyspace.ts';
import type { SimCluster } from '../cluster/cluster.ts';
import type { History } from '../oracles/history.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { SimRandom } from '../world/sim-random.ts';

export interface ChurnDependencies {
  readonly world: SimWorld;
  readonly cluster: SimCluster;
  readonly history: History;
  readonly counts: { recopied: number; created: number; dropped: number };
  /** Sends a request to a running node. Resolves with undefined if it fails. */
  request<T>(send: (node: Node) => Promise<T>): Promise<T | undefined>;
}

const SCRATCH = { name: 'scratch', number: 40 as KeyspaceNumber };
const KEYS = ['a', 'b', 'c'].map((key) => Buffer.from(key));
const USUAL_COPIES = DEFAULT_KEYSPACE.n;
/** Mean times between two changes, and between two requests to the scratch keyspace. */
const CHANGE_MS = 700;
const REQUEST_MS = 60;

export class KeyspaceChurn {
  readonly #dependencies: ChurnDependencies;
  readonly #random: SimRandom;
  #isRunning = false;
  #pending = 0;

  constructor(dependencies: ChurnDependencies) {
    this.#dependencies = dependencies;
    this.#random = dependencies.world.random.fork('keyspace churn');
  }

  start(): void {
    this.#isRunning = true;
    this.#repeat(CHANGE_MS, () => this.#change());
    this.#repeat(REQUEST_MS, () => this.#run((node) => this.#useScratch(node)));
  }

  stop(): void {
    this.#isRunning = false;
  }

  /** Takes a step toward the initial keyspaces, and returns whether they are restored. */
  restore(): boolean {
    if (this.#pending > 0) return false;
    const { configured, definitions = [] } = this.#dependencies.cluster.topology;
    const other = configured.find(({ copies, isDropped, n }) => {
      return !isDropped && copies === undefined && n !== USUAL_COPIES;
    });
    if (configured.some(({ name }) => name === SCRATCH.name)) this.#drop();
    else if (other !== undefined) this.#setCopies(other.name, USUAL_COPIES);
    return this.#pending === 0 && definitions.every(({ erasing }) => erasing === undefined);
  }

  #repeat(meanMs: number, act: () => void): void {
    this.#dependencies.world.after(this.#random.exponential(meanMs), 'keyspace churn', () => {
      if (!this.#isRunning) return;
      act();
      this.#repeat(meanMs, act);
    });
  }

  #change(): void {
    const { served } = this.#dependencies.cluster.topology;
    const random = this.#random;
    // Copies by data center stay, because the clients choose their levels for them.
    const mayResize = this.#dependencies.cluster.topology.configured[0]?.copies === undefined;
    if (mayResize && random.chance(0.5)) {
      this.#setCopies(random.pick(served).name, random.pick([3, 4, 5]));
    } else if (served.some(({ name }) => name === SCRATCH.name)) this.#drop();
    else this.#create(random.chance(0.5));
  }

  #setCopies(name: string, n: number): void {
    const change = (current: Keyspace) => ({ ...current, ...PRESETS.quorum(n) });
    this.#run(async (node) => {
      const { outcome } = await node.keyspaceChanges.alter(name, change, { isConfirmed: true });
      if (outcome?.kind === 'decided') this.#dependencies.counts.recopied += 1;
    });
  }

  #create(isLinearizable: boolean): void {
    const keyspace = { ...DEFAULT_KEYSPACE, ...SCRATCH, isLinearizable, isSloppy: !isLinearizable };
    this.#run(async (node) => {
      const { outcome } = await node.keyspaceChanges.create({ ...SCRATCH, define: () => keyspace });
      if (outcome?.kind === 'decided') this.#dependencies.counts.created += 1;
    });
  }

  #drop(): void {
    this.#run(async (node) => {
      const outcome = await node.keyspaceChanges.drop(SCRATCH.name);
      if (outcome.kind === 'decided') this.#dependencies.counts.dropped += 1;
    });
  }

  /** Writes the epoch in which the keyspace was created, or reads it. */
  async #useScratch(node: Node): Promise<void> {
    const { since } = findRecord(node.topology.definitions, SCRATCH.number) ?? {};
    if (since === undefined) return;
    const at = { keyspace: SCRATCH.number, key: this.#random.pick(KEYS) };
    if (this.#random.chance(0.5)) {
      const change = { kind: 'put', value: Buffer.from(String(since)), expiresAt: 0 } as const;
      await node.write({ ...at, change });
      return;
    }
    const read = await node.get(at);
    const written = read.kind === 'found' ? Number(String(read.values[0]?.value)) : since;
    if (written >= since) return;
    const what = `${at.key} is from the keyspace of epoch ${written}, not ${since}`;
    this.#dependencies.history.violations.push(`outlived its keyspace: ${what}`);
  }

  #run(send: (node: Node) => Promise<void>): void {
    this.#pending += 1;
    void this.#dependencies.request(send).finally(() => {
      this.#pending -= 1;
    });
  }
}
