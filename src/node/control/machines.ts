// Who starts and stops the machines on which nodes run: a command, a webhook or Kubernetes
// (src/autoscale/). The cluster decides how many nodes it wants (topology/scaling.ts), and the
// steward says so here at every tick.
//
//   more nodes   machines start, and their nodes join
//   fewer        a member leaves in order, and only then its machine may stop

import type { ScaleRules } from '../../topology/scaling.ts';

export { USUAL_SCALE_TIMES } from '../../topology/scaling.ts';

/** The configuration of a cluster that follows its traffic. */
export interface ScalingOptions {
  readonly rules: ScaleRules;
  /** Without them the cluster only says how many nodes it wants. */
  readonly machines?: Machines | undefined;
}

export interface Machines {
  /**
   * The one of these members, in the order in which they came, that must leave before there can be
   * a machine less. Undefined if none can be stopped.
   */
  leaverAmong(members: readonly string[]): string | undefined;
  /**
   * Sees to it that there are these machines. Returns at once; the steward calls it at every tick.
   * Every other node passes undefined, which ends what it has begun as the steward. Nothing is
   * ordered unless `isLatest` says that the target is what the cluster wants: a node that was cut
   * off takes itself for the steward too, and would stop machines of members that it never met.
   */
  want(target: MachineTarget | undefined, isLatest: () => Promise<boolean>): void;
  /** Why the last attempt failed; undefined if it did not. */
  readonly problem: string | undefined;
  /** Ends what is under way. */
  close(): Promise<void>;
}

export interface MachineTarget {
  readonly nodes: number;
  /** Names of the members that there are: their machines must go on. */
  readonly present: readonly string[];
  /** Names of former members whose machines may stop. Empty while machines are to come. */
  readonly gone: readonly string[];
  /** Those of them that were declared lost: no node may join under such a name. */
  readonly lost?: readonly string[];
}

interface MemberOfTopology {
  readonly name: string;
  readonly state: 'in' | 'leaving' | 'gone' | 'lost';
}

/** A name may come again: a machine that starts must not be stopped for its earlier life. */
export function machineTarget(members: readonly MemberOfTopology[], wanted: number): MachineTarget {
  const isPresent = ({ state }: MemberOfTopology) => state === 'in' || state === 'leaving';
  const present = members.filter(isPresent).map(({ name }) => name);
  const former = members.filter((each) => !isPresent(each) && !present.includes(each.name));
  const namesOf = (some: typeof members) => [...new Set(some.map(({ name }) => name))];
  const lost = namesOf(former.filter(({ state }) => state === 'lost'));
  if (wanted > present.length) return { nodes: wanted, present, gone: [], lost };
  return { nodes: present.length, present, gone: namesOf(former), lost };
}
