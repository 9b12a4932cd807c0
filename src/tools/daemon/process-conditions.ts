// The conditions of the process around a node (node/conditions/condition.ts): its start, its limit
// of clients, and its certificate and secret.

import type { NodeSecurity } from '../../base/host/network/security.ts';
import {
  describeReported,
  type OwnCondition,
} from '../../cluster/node/conditions/reported-conditions.ts';
import type { OpenFiles } from './open-files.ts';

export interface ProcessFacts {
  readonly isStarting: boolean;
  readonly openFiles: Pick<OpenFiles, 'hasRefusedRecently'>;
  readonly security: Pick<NodeSecurity, 'listFaults'>;
}

export function findProcessConditions(name: string, facts: ProcessFacts): OwnCondition[] {
  const conditions: OwnCondition[] = facts.security.listFaults().map((fault) => {
    return { ...fault, name, problem: `${name}: ${fault.problem}` };
  });
  if (facts.isStarting) conditions.push(describeReported('starting', name));
  if (facts.openFiles.hasRefusedRecently) conditions.push(describeReported('client-limit', name));
  return conditions;
}
