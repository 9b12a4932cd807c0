// The bounds of the exhaustive searches. No search can afford all kinds of events at once, so each
// has a subject. A prelude leads to a situation that lies too deep for a search from the start.

import type { Bounds } from './exhaustive-search.ts';

/** The candidate wins with one vote, and its requests to the third member are lost. */
function electionOf(candidate: number, voter: number): string[] {
  const third = 3 - candidate - voter;
  const round = [
    `lose ${candidate}→${third}`,
    `deliver ${candidate}→${voter}`,
    `deliver ${voter}→${candidate}`,
  ];
  return [`${candidate} campaign`, ...round, ...round];
}

/** The searches of CI. */
export const SMALL_BOUNDS: Readonly<Record<string, Bounds>> = {
  'two candidates compete': { start: 'empty', budget: { campaign: 2 }, delays: 1 },
  'a leader is replaced after a crash': {
    start: 'led',
    budget: { propose: 1, crash: 1, campaign: 1 },
    delays: 1,
  },
  'a transfer competes with an entry and a candidate': {
    start: 'led',
    budget: { propose: 1, transfer: 1, campaign: 1 },
    delays: 0,
  },
  'a nomination is late or repeated': {
    start: 'led',
    prelude: ['0 transfer to 1'],
    budget: { repeat: 1, campaign: 1 },
    delays: 0,
  },
  'messages are lost and repeated': {
    start: 'led',
    budget: { propose: 1, lose: 1, repeat: 1, tick: 1 },
    delays: 1,
  },
  'a crash loses what is not synced': {
    start: 'led',
    budget: { propose: 1, crash: 1, trim: 1 },
    delays: 1,
    slowChores: ['apply', 'sync', 'release'],
  },
  'a disk is rolled back': { start: 'led', budget: { propose: 1, 'roll-back': 1 }, delays: 0 },
  'a follower loses the only copy of an object': {
    start: 'led',
    prelude: ['0 propose', 'lose 0→2', 'deliver 0→1', 'deliver 1→0', 'deliver 0→1', '1 apply'],
    budget: { 'lose-disk': 1 },
    delays: 0,
    slowChores: ['apply'],
  },
  'an offer is refused, late or repeated': {
    start: 'led',
    prelude: ['1 diverge', '0 offer'],
    budget: { repeat: 1, lose: 1 },
    delays: 0,
  },
  'a leader is replaced while one follower has its offer': {
    start: 'led',
    prelude: ['1 diverge', '0 offer', 'deliver 0→1', 'deliver 0→2'],
    budget: { crash: 1, campaign: 1 },
    delays: 0,
  },
  'a lease begins while an entry is under way': {
    start: 'led',
    prelude: ['1 grant to 2', '0 propose'],
    budget: { grant: 1, acquire: 1, lose: 1 },
    delays: 1,
    slowChores: ['apply'],
  },
  'a leader is replaced during a lease': {
    start: 'led',
    prelude: ['0 grant to 2', '1 grant to 2', '2 acquire', '0 offer'],
    budget: { campaign: 1, lose: 1 },
    delays: 0,
  },
  // Figure 8 in Ongaro, Ousterhout: "In Search of an Understandable Consensus Algorithm".
  'a leader replicates an entry of an earlier term': {
    start: 'led',
    prelude: [
      ...['0 propose', 'lose 0→1', 'lose 0→2', '0 crash'],
      ...[...electionOf(2, 1), 'lose 2→0', 'lose 2→1', '2 crash'],
      ...[...electionOf(0, 1), 'lose 0→2'],
    ],
    budget: { campaign: 1 },
    delays: 2,
  },
};

/** The searches of the release suite. */
export const LARGE_BOUNDS: Readonly<Record<string, Bounds>> = {
  'a disk is lost and a leader replaced': {
    start: 'led',
    budget: { propose: 1, 'lose-disk': 1, campaign: 1 },
    delays: 0,
  },
  'two candidates compete, and two messages are delayed': {
    start: 'empty',
    budget: { campaign: 2 },
    delays: 2,
  },
  'a disk is lost during an offer': {
    start: 'led',
    budget: { offer: 1, diverge: 1, 'lose-disk': 1 },
    delays: 0,
  },
  'two entries overtake each other': { start: 'led', budget: { propose: 2 }, delays: 3 },
  'a leader is replaced while disks are slow': {
    start: 'led',
    budget: { propose: 1, crash: 1, campaign: 1 },
    delays: 0,
    slowChores: ['sync'],
  },
};
