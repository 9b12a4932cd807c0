// What the clients of the active-active run have sent and received, and what follows from that
// about the order of two requests. Clients see no dots and no timestamps, so the order is often
// unknown: one request _must have seen_ another, _may have seen_ it, or cannot have seen it.

import type { Outcome } from '../workloads/workload.ts';

/** The rules of the oracles, each named after its violation. */
export type Rule =
  | 'lost write'
  | 'missed write'
  | 'doubled increment'
  | 'returned element'
  | 'wrong winner'
  | 'unknown value'
  | 'unequal replicas'
  | 'not purged'
  | 'two holders'
  | 'erased lock'
  | 'not served'
  | 'overtaken write';

export type ReportViolation = (rule: Rule, text: string) => void;

export interface Cut {
  /** The data center that is cut off from the others. */
  readonly site: string;
  readonly fromMs: number;
  readonly toMs: number;
}

/** A period in which clients work. All replicas converge before the next round begins. */
export interface Round {
  readonly number: number;
  /** The cut, if it is the only fault of the round. */
  cut: Cut | undefined;
  /** Whether every two quorums of one data center have had a replica in common. */
  doQuorumsOverlap: boolean;
  /** When a data center whose only copy may have been lost has reached no other data center. */
  readonly cutsAfterLoss: Cut[];
  areClocksRight: boolean;
}

export interface Request {
  /** The commands, for messages. */
  readonly text: string;
  readonly round: Round;
  readonly node: string;
  readonly site: string;
  readonly needsMajority: boolean;
  readonly sentMs: number;
  /** Infinite if the outcome is unknown, because the request may still take effect. */
  readonly endMs: number;
  readonly outcome: Outcome;
}

/** The most by which the timestamps of right clocks differ. */
const CLOCK_ERROR_MS = 20;

export function mustHaveSeen(later: Request, earlier: Request): boolean {
  if (earlier.outcome !== 'ok' || mayHaveUsedEmptyCopy(later)) return false;
  if (later.round !== earlier.round) return later.round.number > earlier.round.number;
  const isNear = later.site === earlier.site && later.round.doQuorumsOverlap;
  return isNear && earlier.endMs <= later.sentMs;
}

/** During a cut, the only copy of a data center answers even while it is rebuilt. */
function mayHaveUsedEmptyCopy({ endMs, round, sentMs, site }: Request): boolean {
  return round.cutsAfterLoss.some((cut) => {
    return cut.site === site && cut.fromMs <= endMs && sentMs <= cut.toMs;
  });
}

export function mayHaveSeen(later: Request, earlier: Request): boolean {
  if (later.round !== earlier.round) return later.round.number > earlier.round.number;
  const { cut } = later.round;
  const isAcrossCut =
    cut !== undefined &&
    (later.site === cut.site) !== (earlier.site === cut.site) &&
    earlier.sentMs > cut.fromMs &&
    later.endMs < cut.toMs;
  return earlier.sentMs < later.endMs && !isAcrossCut;
}

/** Whether `later` has seen `earlier`, or must have got a later timestamp. */
export function mustBeLater(later: Request, earlier: Request): boolean {
  if (mustHaveSeen(later, earlier)) return true;
  return later.round.areClocksRight && earlier.endMs + CLOCK_ERROR_MS < later.sentMs;
}

export function describeRequest({ endMs, node, sentMs, site, text }: Request): string {
  return `"${text}" (${node} in the ${site}, ${sentMs.toFixed(1)} to ${endMs.toFixed(1)} ms)`;
}
