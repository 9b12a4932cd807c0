// The interface and helpers shared by the workloads of a Redis run (redis-run.ts).

import { KvorumError } from '../../src/base/errors.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import { type RedisClient, ReplyError, type Value } from '../cluster/redis-client.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';
import { ProgressOracle } from '../oracles/progress-oracle.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { SimRandom } from '../world/sim-random.ts';

export interface Workload {
  /** Violated guarantees, each beginning with the name of its oracle. */
  readonly findings: readonly string[];
  /** Prepares the workload before fault injection begins. */
  prepare(): Promise<void>;
  /** Runs clients during fault injection, until `isFinished` returns true. */
  run(isFinished: () => boolean): Promise<void>;
  /**
   * After the cluster has recovered, checks the outcome and the guarantees of a healthy cluster.
   */
  check(): Promise<void>;
}

/** The outcome of a command. `refused` means that the reply guarantees that nothing was written. */
export type Outcome = 'ok' | 'refused' | 'unknown';

const REFUSED =
  /^(NOTSENT|NOREPLICAS|TRYAGAIN|CLUSTERDOWN|NOSCRIPT|EXECABORT|CROSSSLOT) |\[DISK_FULL\]$/;
const UNKNOWN = /^LOST |\[(INDETERMINATE|IO_ERROR|LOG_POISONED)\]$/;

/** Classifies a reply. Throws for an error that no injected fault explains. */
export function outcomeOf(reply: Value): Outcome {
  if (!(reply instanceof ReplyError)) return 'ok';
  if (REFUSED.test(reply.text)) return 'refused';
  if (UNKNOWN.test(reply.text)) return 'unknown';
  throw new Error(`unexpected reply: ${reply.text}`);
}

/** A client gives up after this long. It is many times the request timeout of the nodes. */
const CLIENT_TIMEOUT_MS = 10_000;
const RECONNECT_MS = 200;
const TIMED_OUT = new KvorumError('NO_ANSWER', 'the node did not respond', 'Try another node.');

/** Waits for the replies on a connection. A timeout closes it, which fails its commands. */
export async function withinTimeout<T>(world: SimWorld, client: RedisClient, work: Promise<T>) {
  let isFinished = false;
  world.after(CLIENT_TIMEOUT_MS, 'a client gives up', () => {
    if (!isFinished) client.close();
  });
  const result = await work;
  isFinished = true;
  return result;
}

/**
 * Runs a request on a random node. Rejects with NO_ANSWER if that node is down, and after the
 * timeout, because a node that crashes never ends its request.
 */
export function callAny<Result>(
  cluster: RedisCluster,
  { random, timeoutMs }: { readonly random: SimRandom; readonly timeoutMs: number },
  request: (node: Node) => Promise<Result>,
): Promise<Result> {
  const node = cluster.node(random.pick(cluster.names));
  const timeout = cluster.world.sleep(node ? timeoutMs : 0).then(() => Promise.reject(TIMED_OUT));
  return node ? Promise.race([request(node), timeout]) : timeout;
}

/**
 * Connects to a random running node, as a client with several addresses does, and selects the
 * database. On failure the connection is closed.
 */
export async function connectToAny(cluster: RedisCluster, random: SimRandom, database: number) {
  const running = cluster.names.filter((name) => cluster.server(name) !== undefined);
  if (running.length === 0) await cluster.world.sleep(RECONNECT_MS);
  const client = cluster.connect(random.pick(running.length > 0 ? running : cluster.names));
  const reply = await withinTimeout(cluster.world, client, client.send('SELECT', database));
  if (reply !== 'OK') client.close();
  return client;
}

/** Commands that one node answers alone, so that their replies show no progress. */
const LOCAL_COMMANDS =
  /^(select|multi|discard|unwatch|hello|ping|client|config|[ps]?(publish|(un)?subscribe))$/;
/** The commands with which the workloads span slots. */
/** The time for which the clients of a recovered cluster send due requests. */
const DUE_MS = 1_500;

/**
 * Returns a progress oracle that records the commands of all later connections. If the keyspaces
 * stay spread, no refusal of keys in several slots is excused.
 */
export function watchProgress(cluster: RedisCluster, isSpread = false): ProgressOracle {
  const progress = new ProgressOracle(cluster.world, cluster);
  const isMoving = () => cluster.topology.placement.moving !== undefined;
  cluster.onConnect = (client) => {
    client.onRequest = (command) => {
      const [end, wasMoving] = [progress.begin(client.node), isMoving()];
      return (reply) => {
        if (LOCAL_COMMANDS.test(command) || reply === 'QUEUED') return;
        const code = reply instanceof ReplyError ? reply.text.split(' ')[0] : undefined;
        // These refusals are the right replies to keys that the topology keeps apart.
        const isKeptApart =
          code === 'CROSSSLOT' || (code === 'TRYAGAIN' && (wasMoving || isMoving()));
        if (isKeptApart && !isSpread) return;
        // EXECABORT follows an error that has been judged already.
        if (code === 'EXECABORT' || code === 'NOSCRIPT') return;
        end(code === undefined || code === 'WRONGTYPE');
      };
    };
  };
  return progress;
}

/** Runs the workloads once more, so that their requests are due. The faults must have ended. */
export async function sendDueRequests(
  { world }: RedisCluster,
  progress: ProgressOracle,
  workloads: readonly Pick<Workload, 'run'>[],
): Promise<void> {
  await progress.waitUntilDue();
  const endMs = world.nowMs + DUE_MS;
  await world.settle(Promise.all(workloads.map((each) => each.run(() => world.nowMs >= endMs))));
}
