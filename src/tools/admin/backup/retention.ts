// Decides which backups are removed: by their number (`--keep`), or by thinning out the restore
// points of `--every` as they age (`--retain`).

import { badOption } from '../../../base/errors.ts';
import { durationMs } from '../../config/node-setting.ts';

export const DEFAULT_RETENTION = 'all:1d,1h:7d,1d:30d';

/** Keeps the first point of each interval, or with an interval of 0 all points, for a period. */
export interface RetentionRule {
  readonly intervalMs: number;
  readonly periodMs: number;
}

export type Retention = { readonly keep: number } | { readonly rules: readonly RetentionRule[] };

export interface RestorePoint {
  readonly atMs: number;
  /** Whether `--every` has made the backup. Rules remove no other backups. */
  readonly isPeriodic: boolean;
}

/** A period without an interval keeps all points. Throws BAD_OPTION. */
export function parseRetentionRules(text: string): RetentionRule[] {
  const fix = `Give a period such as 4w, or INTERVAL:PERIOD pairs such as ${DEFAULT_RETENTION}.`;
  return text.split(',').map((rule) => {
    const [period, interval = 'all', ...rest] = rule.trim().split(':').reverse();
    if (!interval || !period || rest.length > 0)
      throw badOption(`--retain cannot have "${rule}"`, fix);
    const intervalMs = interval === 'all' ? 0 : parsePeriodMs(interval);
    const periodMs = parsePeriodMs(period);
    if (intervalMs > periodMs) {
      throw badOption(`the interval of "${rule}" in --retain is longer than its period`, fix);
    }
    return { intervalMs, periodMs };
  });
}

/** Months and years have their greatest length, so that no point is removed early. */
function parsePeriodMs(text: string): number {
  const [, count, months] = /^([1-9]\d{0,3}) ?(?:(mo|months?)|y|years?)$/i.exec(text.trim()) ?? [];
  return durationMs(count ? `${Number(count) * (months ? 31 : 366)}d` : text, '--retain');
}

/** Returns the points to remove from a list that begins with the oldest point. */
export function selectExpired<Point extends RestorePoint>(
  points: readonly Point[],
  retention: Retention,
): Point[] {
  if ('keep' in retention) return points.slice(0, -retention.keep);
  const nowMs = points.at(-1)?.atMs ?? 0;
  const periodic = points.slice(0, -1).filter(({ isPeriodic }) => isPeriodic);
  return periodic.filter(({ atMs }, index) => {
    const previousMs = periodic[index - 1]?.atMs ?? Number.NEGATIVE_INFINITY;
    // A point serves all times up to the next point, so the last point before an outage stays.
    const ageMs = nowMs - (periodic[index + 1]?.atMs ?? nowMs);
    return !retention.rules.some(({ intervalMs, periodMs }) => {
      if (intervalMs === 0) return ageMs < periodMs;
      const isFirst = Math.floor(atMs / intervalMs) !== Math.floor(previousMs / intervalMs);
      return isFirst && ageMs < periodMs;
    });
  });
}
