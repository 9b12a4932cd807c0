// `kvorum/testing` is `kvorum dev` as a library (docs/guides/testing.md).
//
//   test process ── IPC ──> cluster process (cli/dev/temporary-cluster.ts) ── IPC ──> nodes
//
// The cluster process does all the work, including the validation of arguments. It outlives a
// killed test, so it can always stop the nodes and remove their data.

import type { DevRequest, DevResponse } from '../../server/api/dev.ts';
import { ClusterProcess } from './cluster-process.ts';

type SettingValue = string | number | boolean;

export interface ClusterOptions {
  /** The number of nodes, from 1 to 16. The default is 3. */
  readonly nodes?: number | undefined;
  /** The number of nodes in each data center, in place of `nodes`: `{ east: 3, west: 3 }`. */
  readonly dataCenters?: Readonly<Record<string, number>> | undefined;
  /** The delay between data centers in each direction. `heal()` returns to it. */
  readonly delayMs?: number | undefined;
  /** The Redis port of `n1`, as for `kvorum dev --port`. By default, free ports are chosen. */
  readonly port?: number | undefined;
  /** Keyspaces besides the predefined databases, or in their place. */
  readonly keyspaces?: readonly KeyspaceOptions[] | undefined;
  /** Settings of every node, named as in the configuration file: `{ maxmemory: '64mb' }`. */
  readonly settings?: Readonly<Record<string, SettingValue | undefined>> | undefined;
  /** The password of the user `default`. The `url` of each node contains it. */
  readonly password?: string | undefined;
  /** @internal The path of another build of the command line. */
  readonly program?: string;
}

/** A `[[keyspaces]]` table of the configuration file. */
export interface KeyspaceOptions {
  /** The number for `SELECT`. */
  readonly number: number;
  readonly name: string;
  readonly consistency?: 'eventual' | 'linearizable';
  readonly 'conflict-rule'?: 'latest' | 'siblings' | 'merge';
  /** The number of replicas, in total or for each data center. */
  readonly n?: number | Readonly<Record<string, number>> | undefined;
  readonly [option: string]: SettingValue | Readonly<Record<string, number>> | undefined;
}

/** A node keeps its addresses and its directory when it is restarted. */
export interface ClusterNode {
  /** `n1`, `n2` and so on. */
  readonly name: string;
  /** `dc1` in a cluster without `dataCenters`. */
  readonly dataCenter: string;
  /** The URL for any Redis client: `redis://127.0.0.1:PORT`. */
  readonly url: string;
  readonly host: string;
  readonly port: number;
  /** The URL of the HTTP API and the console. */
  readonly httpUrl: string;
  readonly directory: string;
}

/**
 * Each method resolves when it has taken effect: every running node considers the nodes that it
 * can reach alive, and the other nodes down. A node is given by its name or its object. The
 * name of a data center stands for all of its nodes.
 */
export interface Cluster extends AsyncDisposable {
  readonly nodes: readonly [ClusterNode, ...ClusterNode[]];
  /** Ends a node with SIGKILL. Its data stays. */
  kill(node: string | ClusterNode): Promise<void>;
  /** Starts a node again with its data. A node that still runs is killed first. */
  restart(node: string | ClusterNode): Promise<void>;
  /** Ends a node for good, and erases its data. It stays in `nodes`. */
  lose(node: string | ClusterNode): Promise<void>;
  /** Freezes a node with SIGSTOP. Its connections stay open, and get no replies. */
  pause(node: string | ClusterNode): Promise<void>;
  resume(node: string | ClusterNode): Promise<void>;
  /** Cuts a node off from all other nodes. Clients still reach it. */
  isolate(node: string | ClusterNode): Promise<void>;
  /** Splits the network, in place of any earlier split. Unlisted nodes form one more group. */
  partition(...groups: readonly (readonly (string | ClusterNode)[])[]): Promise<void>;
  /** Delays each message between this node and the other nodes by `ms` in each direction. */
  delay(node: string | ClusterNode, ms: number): Promise<void>;
  /** Ends all partitions, and all delays except `delayMs`. Killed and paused nodes stay so. */
  heal(): Promise<void>;
  /** Starts another node, and resolves when it has received its keys. `dataCenter` may be new. */
  addNode(options?: { readonly dataCenter?: string | undefined }): Promise<ClusterNode>;
  /** Deletes the keys of all keyspaces. */
  flush(): Promise<void>;
  /** Ends all nodes and removes their data. It may be called more than once. */
  stop(): Promise<void>;
}

/** Starts real nodes on free loopback ports with temporary data, and resolves when all serve. */
export async function startCluster(options: ClusterOptions = {}): Promise<Cluster> {
  const child = new ClusterProcess(options?.program);
  const nodes: ClusterNode[] = [];
  const addNodesOf = (response: DevResponse) => {
    const { password } = options;
    const login = password === undefined ? '' : `default:${encodeURIComponent(password)}@`;
    for (const report of response.nodes) {
      const { name, dataCenter = 'dc1', clientAddress, httpAddress, directory } = report;
      if (nodes.some((node) => node.name === name)) continue;
      const [host = '', port] = clientAddress.split(':');
      const url = `redis://${login}${clientAddress}`;
      const httpUrl = `http://${httpAddress}`;
      nodes.push({ name, dataCenter, url, host, port: Number(port), httpUrl, directory });
    }
  };
  try {
    addNodesOf(await child.request({ action: 'start', options }));
  } catch (error) {
    await child.stop();
    throw error;
  }
  const perform = async (request: DevRequest) => void (await child.request(request));
  return {
    nodes: nodes as [ClusterNode, ...ClusterNode[]],
    kill: (node) => perform({ action: 'kill', node: nameOf(node) }),
    restart: (node) => perform({ action: 'restart', node: nameOf(node) }),
    lose: (node) => perform({ action: 'lose', node: nameOf(node) }),
    pause: (node) => perform({ action: 'pause', node: nameOf(node) }),
    resume: (node) => perform({ action: 'resume', node: nameOf(node) }),
    isolate: (node) => perform({ action: 'isolate', node: nameOf(node) }),
    partition: (...groups) => perform({ action: 'partition', groups: groups.map(namesOf) }),
    delay: (node, ms) => perform({ action: 'delay', node: nameOf(node), ms }),
    heal: () => perform({ action: 'heal' }),
    flush: () => perform({ action: 'flush' }),
    async addNode(place) {
      // A name in place of the object would otherwise be ignored.
      const dataCenter = typeof place === 'string' ? place : place?.dataCenter;
      const response = await child.request({ action: 'add-node', dataCenter });
      addNodesOf(response);
      return nodes.find(({ name }) => name === response.added) as ClusterNode;
    },
    stop: () => child.stop(),
    [Symbol.asyncDispose]: () => child.stop(),
  };
}

/** An invalid argument is passed on, so that the error can quote it. */
function nameOf(node: string | ClusterNode): string {
  return (node as ClusterNode | undefined)?.name ?? (node as string);
}

function namesOf(group: readonly (string | ClusterNode)[]): readonly string[] {
  return Array.isArray(group) ? group.map(nameOf) : (group as readonly string[]);
}
