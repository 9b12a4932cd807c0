// The interface and helpers shared by the workloads of a Redis run (redis-run.ts).

import type { SimWorld } from '../world/sim-host.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { type RedisClient, ReplyError, type Value } from './redis-client.ts';
import type { RedisCluster } from './redis-cluster.ts';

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

/** Connects to a random node and selects the database. On failure the connection is closed. */
export async function connectToAny(cluster: RedisCluster, random: SimRandom, database: number) {
  const client = cluster.connect(random.pick(cluster.names));
  const reply = await withinTimeout(cluster.world, client, client.send('SELECT', database));
  if (reply !== 'OK') client.close();
  return client;
}
