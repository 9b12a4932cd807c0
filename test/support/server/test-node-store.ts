// A real node as the store of a command test: a cluster of one on a simulated machine, so it needs
// no files and no ports. The node starts with the first request. Virtual time runs only while a
// request is in flight, and the wall clock stands still unless the test moves it.

import { SimCluster } from '../../../sim/cluster/cluster.ts';
import { tieClusterTime } from '../../../sim/cluster/cluster-time-lead.ts';
import { SimWorld } from '../../../sim/world/sim-host.ts';
import type { Clock, Host } from '../../../src/base/host/host.ts';
import type { KeyspaceNumber } from '../../../src/base/ids.ts';
import type { MaybePromise } from '../../../src/base/maybe-promise.ts';
import type { SlotSet } from '../../../src/base/slot-set.ts';
import { NO_LIMITS } from '../../../src/cluster/keyspace/eviction/size-limits.ts';
import type { Node } from '../../../src/cluster/node/node.ts';
import type { ChangeLibraries, Store } from '../../../src/cluster/node/store.ts';
import type { ClusterMember } from '../../../src/cluster/topology/topology.ts';
import type {
  SubmittedOutcome,
  TransactionOutcome,
} from '../../../src/dynamo/protocol/execution.ts';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../../src/dynamo/protocol/keyspace.ts';
import {
  type GetOutcome,
  type GetRequest,
  type ListRequest,
  NO_FAST_PATH,
  type WriteOutcome,
  type WriteRequest,
} from '../../../src/dynamo/protocol/request.ts';
import { TransactionMessage } from '../../../src/redis/commands/transactions/transaction-message.ts';
import { StartingStore } from '../../../src/tools/daemon/starting-store.ts';

const KEYSPACES = [
  DEFAULT_KEYSPACE,
  { ...DEFAULT_KEYSPACE, number: 1 as KeyspaceNumber, name: 'second' },
];

export class NodeStore extends StartingStore {
  nowMs = 1_700_000_000_000;
  /** Injected outcomes that a single healthy node never produces. They are returned instead. */
  nextRead: GetOutcome | undefined;
  nextWrites: WriteOutcome[] = [];
  /** Set to false to make flushes fail, as they do while a node is down. */
  isWhole = true;
  readonly #world: SimWorld;
  readonly #cluster: SimCluster;
  #started: Promise<Node> | undefined;
  #inFlight = 0;
  #isRunning = false;
  /** Settles when the transaction ends that waits for the server's real timers or threads. */
  #waitingTransaction: Promise<unknown> | undefined;
  /** The listings in flight. A transaction may wait for a listing, so the world must run for it. */
  #listingCount = 0;
  #listingStarted = Promise.withResolvers<void>();

  /** `settings` apply to all keyspaces. */
  constructor(settings: Partial<Keyspace> = {}, configured: readonly Keyspace[] = KEYSPACES) {
    const keyspaces = configured.map((keyspace) => ({ ...keyspace, ...settings }));
    const world = new SimWorld(1, { linesKept: 0 });
    const saboteur = (host: Host) => {
      return { ...host, clock: withWallTime(host.clock, () => this.nowMs) };
    };
    const cluster = new SimCluster(world, 1, { keyspaces, storage: {}, saboteur });
    super(cluster.topology, cluster.topology.members[0] as ClusterMember, () => this.nowMs);
    this.#world = world;
    this.#cluster = cluster;
    const { setRunner } = this.transactions;
    this.transactions.setRunner = (runner) => {
      setRunner((transaction, execution) => {
        const result = runner(transaction, execution);
        // Such a run waits for other requests, which need the simulation.
        const isLocked = transaction instanceof TransactionMessage && transaction.lockedRun;
        return isLocked ? result : this.#holdWorldDuring(result);
      });
    };
    this.transactions.submit = (request) => {
      const onOutcome = request.onOutcome.bind(request);
      const injected = this.nextWrites.shift() as TransactionOutcome | undefined;
      const submit = (node: Node) => {
        return new Promise<SubmittedOutcome>((resolve) => {
          request.onOutcome = resolve;
          node.transactions.submit(request);
        });
      };
      void Promise.resolve(injected ?? this.#runNow(submit)).then((outcome) => {
        request.onOutcome = onOutcome;
        onOutcome(outcome);
      });
    };
    const { wait } = this.transactions;
    // Virtual time runs on, so a wait with a timeout ends at once.
    this.transactions.wait = (request) => {
      const { outcome, cancel } = wait(request);
      return { outcome: this.#run(() => outcome), cancel };
    };
  }

  /** The fast path is disabled because nothing would run the simulation for it. sim/ tests it. */
  override get plain() {
    return NO_FAST_PATH;
  }

  override get replicaReads() {
    return undefined;
  }

  /** Search is disabled because nothing would run the simulation for it. */
  override get search() {
    return undefined;
  }

  /** Eviction is disabled because nothing would run the simulation for it. */
  override get limits(): Store['limits'] {
    return NO_LIMITS;
  }

  override get(request: GetRequest) {
    return this.nextRead ?? this.#runNow((node) => node.get(request));
  }

  override write(request: WriteRequest) {
    return this.nextWrites.shift() ?? this.#runNow((node) => node.write(request));
  }

  override changeLibraries(change: ChangeLibraries) {
    return this.#run((node) => node.changeLibraries(change));
  }

  /** The simulated node has its own ServerLink, so it does not notify the server. */
  override async swapDatabases(databases: readonly number[]) {
    await this.#run((node) => node.swapDatabases(databases));
    this.servers.databaseUsers?.follow();
  }

  override listKeys(request: ListRequest) {
    return this.#runListing((node) => node.listKeys(request));
  }

  override pickKey(keyspace: KeyspaceNumber, slots: SlotSet) {
    return this.#runListing((node) => node.pickKey(keyspace, slots));
  }

  override countKeys(keyspace: KeyspaceNumber) {
    return this.#runListing((node) => node.countKeys(keyspace));
  }

  override async flush(keyspace: KeyspaceNumber) {
    return this.isWhole && (await this.#run((node) => node.flush(keyspace)));
  }

  override explain(keyspace: KeyspaceNumber, key: Buffer) {
    return this.#run((node) => node.explain(keyspace, key));
  }

  /** Starts the node, for commands that describe the cluster without making a request. */
  async open(): Promise<this> {
    await this.#run(() => undefined);
    return this;
  }

  /** Like #run(), but as in a real process, the request starts and may even end synchronously. */
  #runNow<T>(request: (node: Node) => MaybePromise<T>): MaybePromise<T> {
    if (this.node === undefined) return this.#run(request);
    const outcome = request(this.node);
    return outcome instanceof Promise ? this.#run(() => outcome) : outcome;
  }

  async #run<T>(request: (node: Node) => MaybePromise<T>): Promise<T> {
    this.#started ??= this.#start();
    const outcome = request(await this.#started);
    if (!(outcome instanceof Promise)) return outcome;
    this.#inFlight += 1;
    this.#runWorld();
    try {
      return await outcome;
    } finally {
      this.#inFlight -= 1;
    }
  }

  #runListing<T>(request: (node: Node) => MaybePromise<T>): Promise<T> {
    this.#listingCount += 1;
    this.#listingStarted.resolve();
    this.#listingStarted = Promise.withResolvers();
    return this.#run(request).finally(() => (this.#listingCount -= 1));
  }

  get #isHeld(): boolean {
    return this.#waitingTransaction !== undefined && this.#listingCount === 0;
  }

  #holdWorldDuring<Result>(result: MaybePromise<Result>): MaybePromise<Result> {
    if (!(result instanceof Promise)) return result;
    this.#waitingTransaction = Promise.allSettled([result]).then(() => {
      this.#waitingTransaction = undefined;
    });
    return result;
  }

  async #runWorld(): Promise<void> {
    if (this.#isRunning) return;
    this.#isRunning = true;
    while (this.#inFlight > 0) {
      await this.#world.runUntil(() => this.#inFlight === 0 || this.#isHeld);
      if (this.#isHeld)
        await Promise.race([this.#waitingTransaction, this.#listingStarted.promise]);
    }
    this.#isRunning = false;
  }

  async #start(): Promise<Node> {
    await this.#world.settle(this.#cluster.start('n1'));
    this.node = this.#cluster.node('n1') as Node;
    tieClusterTime(this.node, () => this.nowMs);
    return this.node;
  }
}

function withWallTime(clock: Clock, wallMs: () => number): Clock {
  return {
    wallMs,
    wallUs: () => clock.wallUs(),
    monotonicMs: () => clock.monotonicMs(),
    busyMs: () => clock.busyMs(),
    cpuMs: () => clock.cpuMs(),
    after: (ms, run) => clock.after(ms, run),
    about: (ms, run) => clock.about(ms, run),
    atTickEnd: (run) => clock.atTickEnd(run),
    afterPoll: (run) => clock.afterPoll(run),
    afterNextPoll: (run) => clock.afterNextPoll(run),
    afterPromiseJobs: (run) => clock.afterPromiseJobs(run),
  };
}
