// `kvorum/testing` with the build under test. A test that needs other releases, signals, logs, TLS
// or flags for single nodes runs `kvorum start` through cluster-fixture.ts instead.

import { joinAddress } from '../../src/base/ids.ts';
import { type ConnectionOptions, RespConnection } from '../../src/tools/client/resp-connection.ts';
import {
  type Cluster,
  type ClusterNode,
  type ClusterOptions,
  startCluster,
} from '../../src/tools/testing/start-cluster.ts';
import { PROGRAM } from './cluster-fixture.ts';

/** The node times out before the client does. */
const REPLY_MS_MAX = 60_000;

export type ReachableNode = Pick<ClusterNode, 'name' | 'httpUrl'> & Pick<ConnectionOptions, 'tls'>;

/** What the clients of a test need from either kind of cluster. */
export interface ReachableCluster {
  readonly nodes: readonly ReachableNode[];
  connect(index: number, options?: ConnectionOptions): Promise<RespConnection>;
}

export type TestCluster = Cluster & Pick<ReachableCluster, 'connect'>;

/** Starts a cluster that is stopped after its owner: a test or a file. */
export async function startTestCluster(
  owner: { after(stop: () => Promise<void>): void },
  options: ClusterOptions = {},
): Promise<TestCluster> {
  const cluster = await startCluster({ ...options, program: PROGRAM });
  owner.after(() => cluster.stop());
  return {
    ...cluster,
    connect(index, connectionOptions) {
      const { host, port } = cluster.nodes[index] as ClusterNode;
      return RespConnection.open(joinAddress(host, port), {
        timeoutMs: REPLY_MS_MAX,
        ...connectionOptions,
      });
    },
  };
}
