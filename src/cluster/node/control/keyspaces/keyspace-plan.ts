// What an operator is told about a change of keyspaces, and how the change is confirmed.

import { KvorumError } from '../../../../base/errors.ts';
import type { Confirmation } from '../members/member-changes.ts';
import type { RoomForecast } from '../members/room-guard.ts';

export interface KeyspacePlan extends RoomForecast {
  /** Number of slots that migrate. */
  readonly slots: number;
  readonly bytes?: number | undefined;
  readonly durationMs?: number | undefined;
  readonly waitsFor: readonly string[];
  readonly warnings: readonly string[];
  /** The replicas that the change discards. If there are any, the change must be confirmed. */
  readonly copyLoss: readonly string[];
}

export interface ChangeOptions extends Confirmation {
  readonly isDryRun?: boolean | undefined;
}

/** Throws CONFIRMATION_REQUIRED. */
export function refuseUnconfirmed({ copyLoss }: KeyspacePlan, { isConfirmed }: Confirmation): void {
  if (copyLoss.length === 0 || isConfirmed) return;
  const fix = 'Nothing was changed. Accept this with --force (?force=true over HTTP).';
  throw new KvorumError('CONFIRMATION_REQUIRED', copyLoss.join('; '), fix);
}
