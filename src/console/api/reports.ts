// The parts of the HTTP API's reports that the console uses. /v1/docs describes their fields.

import type { KeyName } from './key-access.ts';

export interface Member {
  readonly name: string;
  readonly host: string;
  readonly rack: string;
  readonly dataCenter: string;
  readonly capacity: number;
  readonly clientAddress: string;
  readonly httpAddress: string;
  readonly isAlive: boolean;
  readonly state: 'joining' | 'in' | 'leaving' | 'gone' | 'lost';
  readonly slots: number;
  readonly health: {
    readonly state: 'unheard' | 'alive' | 'suspect' | 'down' | 'left';
    readonly silentMs?: number;
    readonly isSlow: boolean;
    readonly isDiskFull: boolean;
    readonly load: {
      readonly freePercent: number;
      readonly requestsPerSecond: number;
      readonly refusedPerSecond: number;
      readonly busyPercent?: number;
      readonly dataPercent: number;
      readonly isRebuilding: boolean;
      readonly hints: number;
    };
  };
}

export interface Moves {
  readonly slotsTotal: number;
  readonly slotsLeft: number;
  readonly bytesLeft?: number;
  readonly leftMs?: number;
  /** Number of slots that are blocked by nodes that are down, and the names of those nodes. */
  readonly slotsWaiting?: number;
  readonly waitsFor?: readonly string[];
}

export interface Status {
  readonly clusterId: string;
  readonly epoch: number;
  readonly self: { readonly name: string; readonly stage: string };
  readonly hasQuorum: boolean;
  readonly reads: 'all' | 'some' | 'none';
  readonly writes: 'all' | 'some' | 'none';
  readonly warnings: readonly { readonly kind: string; readonly message: string }[];
  readonly members: readonly Member[];
  readonly owners: readonly (readonly [from: number, to: number, name: string])[];
  readonly moves?: Moves;
}

export type Absence = 'down' | 'no-response' | 'earlier-release';

/** A report that the serving node has gathered from all members. */
export interface Gathered {
  readonly missing: readonly { readonly name: string; readonly why: Absence }[];
}

export interface NodeReport {
  readonly release: string;
  readonly runtime: string;
  readonly clusterName: string;
  readonly uptimeMs: number;
  readonly keys: number;
  readonly keyspaces: readonly {
    readonly name: string;
    readonly keys: number;
    readonly expiring: number;
  }[];
  readonly dataBytes: number;
  readonly tableBytes: number;
  readonly valueFileBytes: number;
  readonly logBytes: number;
  readonly disk?: { readonly freeBytes: number; readonly totalBytes: number };
  readonly memoryBytes: number;
  readonly clients: number;
  readonly groupsLed: number;
  readonly sync: Readonly<
    Record<string, { readonly inSyncMs: number; readonly slotsDiffering: number }>
  >;
  readonly hints: readonly {
    readonly target: string;
    readonly count: number;
    readonly bytes: number;
    readonly sinceMs: number;
  }[];
  readonly slotsRebuilding: number;
  readonly scrubbedAsOfMs: number;
  readonly damagedFiles: number;
}

export interface NodeEntry {
  readonly name: string;
  readonly report?: NodeReport;
  readonly missing?: Absence;
}

export interface Point {
  readonly atMs: number;
  readonly reads: number;
  readonly writes: number;
  readonly failed: number;
  readonly readP50Ms?: number;
  readonly readP99Ms?: number;
  readonly writeP50Ms?: number;
  readonly writeP99Ms?: number;
  readonly cpuPercent: number;
  readonly keys: number;
  readonly dataBytes: number;
  readonly memoryBytes: number;
  readonly clients: number;
}

export interface Series {
  readonly points: readonly Point[];
  readonly commands: Readonly<Record<string, readonly [calls: number, failed: number]>>;
}

export interface History extends Series, Gathered {
  readonly fromMs: number;
  readonly toMs: number;
  readonly everyMs: number;
  readonly nodes: readonly (Series & { readonly name: string })[];
}

export interface ClusterEvent {
  readonly atMs: number;
  readonly level: 'info' | 'warning' | 'error';
  readonly text: string;
  readonly nodes: readonly string[];
}

export interface Load extends Gathered {
  /** Requests per second for equal slot ranges. */
  readonly sectors: readonly number[];
  readonly keys: readonly (KeyName & { readonly keyspace: string; readonly perSecond: number })[];
}

export interface SessionKeyspace {
  readonly name: string;
  readonly number: number;
}

export interface Session {
  readonly user: string;
  readonly node: string;
  readonly clusterName: string;
  readonly isAdmin: boolean;
  readonly isOpen: boolean;
  readonly commands: readonly string[];
  readonly keyPatterns: readonly string[];
  readonly keyspaces: readonly SessionKeyspace[];
}
