// MOVE and a client with CLIENT TRACKING NOLOOP recognize their own writes by their dots. So the
// result of a large or coordinated transaction needs the final positions
// (causality/renumbering.ts).

import type { Renumbering } from '../../../dynamo/causality/renumbering.ts';
import type { Encodable } from '../../../dynamo/protocol/payload.ts';
import type { Proposal } from '../proposals/proposal.ts';

export function needsFinalPositions(proposal: Proposal): boolean {
  return findPayloadWithPositions(proposal) !== undefined;
}

export function renumberResult(proposal: Proposal, finalOf: Renumbering['finalOf']): void {
  const result = findPayloadWithPositions(proposal)?.renumber?.(finalOf);
  if (result !== undefined && proposal.result?.kind === 'executed') {
    proposal.result = { ...proposal.result, result };
  }
}

function findPayloadWithPositions({ result }: Proposal): Encodable | undefined {
  if (result?.kind !== 'executed' || result.result instanceof Uint8Array) return undefined;
  return result.result.hasPositions ? result.result : undefined;
}
