// The conditions of the process around a node (node/conditions/condition.ts): its start, its limit
// of clients, and its certificate and secret.

import type { NodeSecurity } from '../host/network/security.ts';
import { describeReported, type OwnCondition } from '../node/conditions/reported-conditions.ts';

export interface ProcessFacts {
  readonly isStarting: boolean;
  readonly security: Pick<NodeSecurity, 'warnings'>;
}

export function findProcessConditions(name: string, facts: ProcessFacts): OwnCondition[] {
  return [
    ...(facts.isStarting ? [describeReported('starting', name)] : []),
    ...facts.security.warnings().map((why): OwnCondition => {
      return { kind: 'security', name, problem: name, advice: why };
    }),
  ];
}
