// The conditions of the process around a node (node/conditions/condition.ts): its start, the limits
// for its clients, and its certificate and secret.

import type { NodeSecurity } from '../../base/host/network/security.ts';
import { NEAR_LIMIT_SHARE } from '../../cluster/node/conditions/condition.ts';
import {
  describeReported,
  type OwnCondition,
  type ReportedKind,
} from '../../cluster/node/conditions/reported-conditions.ts';
import type { RespServerInfo } from '../../redis/server-state/server-state.ts';
import type { OpenFiles } from './open-files.ts';

export interface ProcessFacts {
  readonly isStarting: boolean;
  readonly openFiles: Pick<OpenFiles, 'hasRefusedRecently'>;
  readonly security: Pick<NodeSecurity, 'listFaults'>;
  readonly server: ServerLimits | undefined;
}

type ServerLimits = Pick<
  RespServerInfo,
  | 'channels'
  | 'commandMemory'
  | 'cursors'
  | 'indexLag'
  | 'resultMemory'
  | 'scripts'
  | 'transactionMemory'
>;

export function findProcessConditions(name: string, facts: ProcessFacts): OwnCondition[] {
  const conditions: OwnCondition[] = facts.security.listFaults().map((fault) => {
    return { ...fault, name, problem: `${name}: ${fault.problem}` };
  });
  if (facts.isStarting) conditions.push(describeReported('starting', name));
  if (facts.openFiles.hasRefusedRecently) conditions.push(describeReported('client-limit', name));
  if (facts.server !== undefined) conditions.push(...findServerConditions(name, facts.server));
  return conditions;
}

/** Finds the limits that all clients of the node share, and that are reached or nearly reached. */
export function findServerConditions(name: string, server: ServerLimits): OwnCondition[] {
  const { channels, commandMemory, cursors, indexLag, resultMemory, scripts, transactionMemory } =
    server;
  const shares: readonly (readonly [ReportedKind, number])[] = [
    ['script-limit', scripts.known.loadedShare],
    ['subscription-limit', channels.usedShare],
    ['transaction-limit', transactionMemory.bytes / transactionMemory.bytesMax],
    ['result-limit', resultMemory.refusal.error === undefined ? cursors.usedShare : 1],
    ['command-limit', commandMemory.bytes / commandMemory.bytesMax],
  ];
  const near = shares.filter(([, share]) => share >= NEAR_LIMIT_SHARE);
  const conditions = near.map(([kind]) => describeReported(kind, name));
  const lag = indexLag.error;
  if (lag === undefined) return conditions;
  const condition = describeReported('index-lag', name);
  return [...conditions, { ...condition, problem: `${condition.problem} (${lag.message})` }];
}
