// What all leaders of a schedule have decided. No member can read it, and no fault erases it.
//
// Each entry records the entry after which its leader appended or offered it. The entries thus form
// a tree, and a correct log is a path in that tree.

import { firstPositionOf, termOf } from '../../../src/dynamo/causality/position.ts';
import type { Decision } from './member.ts';

export interface History {
  /** In ascending order of position. */
  readonly entries: readonly { readonly position: number; readonly previous: number }[];
  /** By the position of each offered entry, the sorted members that have checked it. */
  readonly checks: Readonly<Record<number, readonly number[]>>;
  /** The last commit of each term, in ascending order of term. */
  readonly commits: readonly { readonly position: number; readonly term: number }[];
  /** The highest position whose client has been answered. */
  readonly acknowledged: number;
  /** The highest position that a leader has allowed to be trimmed. */
  readonly settled: number;
}

export const EMPTY_HISTORY: History = {
  entries: [],
  checks: {},
  commits: [],
  acknowledged: 0,
  settled: 0,
};

export function withDecision(history: History, decision: Decision): History {
  switch (decision.kind) {
    case 'append': {
      const entries = [...history.entries, decision];
      return { ...history, entries: entries.sort((a, b) => a.position - b.position) };
    }
    case 'offer': {
      const checks = { ...history.checks, [decision.position]: [] };
      return withDecision({ ...history, checks }, { ...decision, kind: 'append' });
    }
    case 'check': {
      const members = new Set(history.checks[decision.position]).add(decision.member);
      return {
        ...history,
        checks: { ...history.checks, [decision.position]: [...members].sort() },
      };
    }
    case 'commit': {
      const commits = [...history.commits.filter(({ term }) => term !== decision.term), decision];
      return { ...history, commits: commits.sort((a, b) => a.term - b.term) };
    }
    case 'acknowledge':
      return { ...history, acknowledged: Math.max(history.acknowledged, decision.position) };
    case 'settle':
      return { ...history, settled: Math.max(history.settled, decision.position) };
  }
}

/**
 * Returns the positions of the log that ends at `last`, trimmed or not, the last position first.
 */
export function pathTo({ entries }: History, last: number): number[] {
  const path: number[] = [];
  let wanted = last;
  for (let at = entries.length - 1; at >= 0; at--) {
    const { position, previous } = entries[at] as History['entries'][number];
    if (position !== wanted) continue;
    path.push(position);
    wanted = previous;
  }
  return path;
}

export function lastCommitOf({ commits }: History): number {
  return commits.reduce((last, { position }) => Math.max(last, position), 0);
}

/** Formats a position as its term and its number in the term. */
export function formatPosition(position: number): string {
  return `${termOf(position)}.${position - firstPositionOf(termOf(position))}`;
}
