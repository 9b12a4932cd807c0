// The requests to the process that runs a development cluster, and its responses. The command line
// and the console send them over HTTP, and `kvorum/testing` over an IPC channel.

export type DevRequest =
  | { readonly action: 'status' | 'heal' | 'flush' | 'add-node' }
  | { readonly action: 'kill' | 'restart' | 'pause' | 'resume' | 'isolate'; readonly node: string }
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
  /** The name of the node that `add-node` has started. */
  readonly added?: string | undefined;
}

export interface DevNodeReport {
  readonly name: string;
  /** `exited` means that the process has ended without a request. */
  readonly state: 'starting' | 'running' | 'paused' | 'killed' | 'exited';
  readonly pid: number | undefined;
  readonly clientAddress: string;
  readonly httpAddress: string;
  readonly directory: string;
  /** The nodes on the other sides of a partition. */
  readonly cutOffFrom: readonly string[];
  readonly delayMs: number;
}
