// The messages between the supervisor of a machine and its processes, over their IPC channels. The
// supervisor also relays calls from one process to another, which therefore need no login.

import type { ErrorCode } from '../../../base/errors.ts';
import type { InputFile } from '../../../base/host/input-files.ts';
import type { JoiningNode } from '../../../cluster/node/control/members/member-changes.ts';
import type { UserRecord } from '../../../parts/access/user.ts';
import type { MachinePorts } from '../../../redis/services/sentinel/sentinel-report.ts';
import type { DefaultPorts } from '../default-ports-file.ts';

/** Interval between two status messages of a process. */
export const STATUS_INTERVAL_MS = 1_000;

export interface ProcessStatus {
  readonly kind: 'status';
  /** Whether the Redis server takes connections. It replies LOADING until the node serves. */
  readonly isListening: boolean;
  readonly isServing: boolean;
  /** Why the process waits, if it does. */
  readonly wait?: string | undefined;
  /** Whether the process is no member yet, and has asked in vain for some time. */
  readonly isWaitingToJoin: boolean;
  /** Whether the process is no member, and has no data left to hand over. */
  readonly hasLeft: boolean;
  /** The first process reports this choice once it has opened the data directory. */
  readonly defaultPorts?: DefaultPorts | undefined;
}

/**
 * The number of the supervisor. It answers a call with the numbers of the running processes, and
 * then relays the call to each of them, including the caller.
 */
export const SUPERVISOR = 0;

/** The files that ACL LOAD has read, and their users, whose password hashes all processes take. */
export interface UserLoad {
  readonly files: readonly InputFile[];
  readonly records: readonly UserRecord[];
}

export type Call =
  | ({ readonly topic: 'load-users' } & UserLoad)
  | { readonly topic: 'join'; readonly node: JoiningNode }
  /** Asks whether the cluster counts this process as a member. */
  | { readonly topic: 'membership'; readonly name: string }
  | { readonly topic: 'metrics' };

/** The fields of a message between two processes. `from` and `to` are process numbers. */
interface Relayed {
  readonly from: number;
  readonly to: number;
  /** Identifies a call among the calls of its sender. */
  readonly id: string;
}

export interface CallMessage extends Relayed {
  readonly kind: 'call';
  readonly call: Call;
}

export interface ResultMessage extends Relayed {
  readonly kind: 'result';
  readonly result?: unknown;
  readonly error?: { readonly code: ErrorCode; readonly message: string; readonly fix: string };
}

export type ToSupervisor =
  | ProcessStatus
  /** Confirms a connection, so that the supervisor closes its own descriptor. */
  | { readonly kind: 'accepted'; readonly id: number }
  | CallMessage
  | ResultMessage;

/** What the first process knows of its machine. */
export interface MachineStatus {
  readonly kind: 'machine';
  /** Whether every process has begun to serve. */
  readonly isReady: boolean;
  /** The numbers of the processes that respond. */
  readonly listening: readonly number[];
}

export type ToProcess =
  /** Carries a client's connection to a shared address. */
  | { readonly kind: 'connection'; readonly id: number }
  /** Answers each status with the ports on which the supervisor listens. */
  | { readonly kind: 'ports'; readonly ports: MachinePorts }
  | MachineStatus
  | { readonly kind: 'stop' }
  | CallMessage
  | ResultMessage;
