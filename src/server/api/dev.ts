// The requests to the process that runs a development cluster, and its responses. The command line
// and the console send them over HTTP, and `kvorum/testing` over an IPC channel.

/** The name of a data center may stand wherever a node is named. */
export type DevRequest =
  | { readonly action: 'status' | 'heal' | 'flush' }
  | {
      readonly action: 'add-node';
      readonly dataCenter?: string | undefined;
      readonly count?: number;
    }
  | {
      readonly action: 'kill' | 'restart' | 'pause' | 'resume' | 'isolate' | 'lose';
      readonly node: string;
    }
  | { readonly action: 'partition'; readonly groups: readonly (readonly string[])[] }
  | { readonly action: 'delay'; readonly node: string; readonly ms: number };

/** The requests of `kvorum/testing`, which also starts and stops its cluster. */
export type ClusterRequest =
  | DevRequest
  | { readonly action: 'start'; readonly options: unknown }
  | { readonly action: 'stop' };

/** The state of the cluster after a request has taken effect. */
export interface DevResponse {
  readonly nodes: readonly DevNodeReport[];
  /** The name of the last node that `add-node` has started. */
  readonly added?: string | undefined;
}

export interface DevNodeReport {
  readonly name: string;
  /** Undefined in a cluster that was started without data centers. */
  readonly dataCenter: string | undefined;
  /** `exited` means that the process has ended without a request. A `lost` node has no data. */
  readonly state: 'starting' | 'running' | 'paused' | 'killed' | 'exited' | 'lost';
  readonly pid: number | undefined;
  readonly clientAddress: string;
  readonly httpAddress: string;
  readonly directory: string;
  /** The nodes on the other sides of a partition. */
  readonly cutOffFrom: readonly string[];
  /** The delay of all links of this node. */
  readonly delayMs: number;
  /** The further delay of its links to other data centers, by their names, unless it is 0. */
  readonly dataCenterDelaysMs: Readonly<Record<string, number>>;
}
