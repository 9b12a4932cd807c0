// Decides which member should lead a replica group. Elections, orderly stops and the periodic
// review of a leader all use this policy. All functions are pure.
//
// Each criterion narrows the candidates, unless none of them meets it. The thresholds are more
// lenient towards the deciding node than towards the others, so a leader near a threshold stays.

import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';

/** A live member of the group. */
export interface Candidate {
  readonly member: MemberIndex;
  readonly dataCenter: string;
  readonly rejectsWrites: boolean;
  /** See ClusterView.delayMsOf(). */
  readonly delayMs: number;
  /** Number of the group's slots for which cluster clients are sent to the member. */
  readonly ownedSlots: number;
  /** Number of recent commands that count for the member. Only a leader knows it. */
  readonly commands: number;
}

export interface Situation {
  /** The deciding node, which need not be a member. */
  readonly self: MemberIndex;
  readonly dataCenter: string;
  /** Whether its own work explains its delay, which would then move with the leadership. */
  readonly isBusy: boolean;
  /** The order breaks ties. */
  readonly live: readonly Candidate[];
  readonly majority: number;
  /** The owner that leads if the leaders are spread evenly (leader-plan.ts). */
  readonly planned: MemberIndex | undefined;
}

export interface LeaderChoice {
  readonly member: MemberIndex;
  /** Why this node was not chosen; undefined if it was. */
  readonly reason: Reason | undefined;
}

type Criterion = (candidate: Candidate, situation: Situation, rivals: Candidate[]) => boolean;

/**
 * A member is slow if its delay exceeds `slowMs` plus `slowFactor` times the lowest delay, so equal
 * delays make nobody slow. It has clients if it sends `commandShare` of the busiest rival's
 * commands.
 */
const OWN_LIMITS = { slowMs: 50, slowFactor: 4, commandShare: 1 / 4 };
const RIVAL_LIMITS = { slowMs: 25, slowFactor: 3, commandShare: 1 / 2 };
/** Fewer commands than this say nothing about where the clients are. */
const COMMANDS_MIN = 10;

/** In the order of precedence. */
const CRITERIA = [
  ['disk-space', hasDiskSpace],
  ['data-center', isInCentralDataCenter],
  ['distance', hasNeighbor],
  ['speed', isFast],
  ['ownership', ({ ownedSlots }) => ownedSlots > 0],
  ['clients', hasClients],
  ['distance', isNear],
  ['balance', ({ member }, { planned }) => member === planned],
  ['stability', ({ member }, { self }) => member === self],
] as const satisfies readonly (readonly [string, Criterion])[];

export type Reason = (typeof CRITERIA)[number][0];

/** Returns the best of the live members that are eligible, or undefined if there is none. */
export function chooseLeader(
  situation: Situation,
  isEligible: (member: MemberIndex) => boolean,
): LeaderChoice | undefined {
  const isSelf = ({ member }: Candidate) => member === situation.self;
  let rivals = situation.live.filter(({ member }) => isEligible(member));
  let reason: Reason | undefined;
  for (const [name, isMet] of CRITERIA) {
    const remaining = rivals.filter((candidate) => isMet(candidate, situation, rivals));
    if (remaining.length === 0) continue;
    if (rivals.some(isSelf) && !remaining.some(isSelf)) reason = name;
    rivals = remaining;
  }
  return rivals[0] && { member: rivals[0].member, reason };
}

/** A full disk is no disadvantage if the group cannot commit without such a member anyway. */
function hasDiskSpace({ rejectsWrites }: Candidate, { live, majority }: Situation): boolean {
  return !rejectsWrites || live.filter((each) => !each.rejectsWrites).length < majority;
}

/** A leader in a data center that has a majority commits without crossing a slow link. */
export function isInCentralDataCenter(
  { dataCenter }: Pick<Candidate, 'dataCenter'>,
  group: { readonly live: readonly Pick<Candidate, 'dataCenter'>[]; readonly majority: number },
): boolean {
  return group.live.filter((each) => each.dataCenter === dataCenter).length >= group.majority;
}

/** Where each data center is a minority, a lone member would need two far members for its check. */
function hasNeighbor({ dataCenter, member }: Candidate, { live }: Situation): boolean {
  return live.some((each) => each.member !== member && each.dataCenter === dataCenter);
}

function isFast({ delayMs, member }: Candidate, { isBusy, live, self }: Situation): boolean {
  if (member === self && isBusy) return true;
  const { slowFactor, slowMs } = member === self ? OWN_LIMITS : RIVAL_LIMITS;
  return delayMs <= slowMs + slowFactor * Math.min(...live.map((each) => each.delayMs));
}

/** Cluster clients send fewer commands to an owner of fewer slots, which is not held against it. */
function hasClients(candidate: Candidate, { self }: Situation, rivals: Candidate[]): boolean {
  const { commands, member, ownedSlots } = candidate;
  const slotsMax = Math.max(...rivals.map((each) => each.ownedSlots));
  const commandsMax = Math.max(...rivals.map((each) => each.commands));
  const expected = slotsMax === 0 ? commandsMax : (commandsMax * ownedSlots) / slotsMax;
  if (member === self) return commands + COMMANDS_MIN >= expected * OWN_LIMITS.commandShare;
  return commands >= Math.max(COMMANDS_MIN, expected * RIVAL_LIMITS.commandShare);
}

/** A node that is not going to lead keeps its commands in its data center. */
function isNear(candidate: Candidate, situation: Situation, rivals: Candidate[]): boolean {
  const mayLead = rivals.some(({ member }) => member === situation.self);
  return mayLead || candidate.dataCenter === situation.dataCenter;
}
