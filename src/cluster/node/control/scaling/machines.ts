// The interface to the provider that starts and stops the machines of nodes: a command, a webhook
// or Kubernetes (src/tools/autoscale/). The cluster decides how many nodes it wants
// (topology/scaling.ts), and the controller passes that number to the provider at every poll.
//
//   more nodes   machines start, and their nodes join
//   fewer        a member leaves gracefully, and only then may its machine stop

import { isFirstProcess, machineOf } from '../../../../base/process-names.ts';
import type { ScaleRules } from '../../../topology/scale-state.ts';

export { DEFAULT_SCALE_DELAYS } from '../../../topology/scale-state.ts';

/** The autoscaling configuration of a cluster. */
export interface ScalingOptions {
  readonly rules: ScaleRules;
  /** The machine provider. Without one, the cluster only reports its target number of nodes. */
  readonly machines?: Machines | undefined;
}

export interface Machines {
  /**
   * Returns the member that must leave before a machine can be removed, or undefined if none can be
   * stopped. `members` are in the order in which they joined.
   */
  chooseLeaver(members: readonly string[]): string | undefined;
  /**
   * Reconciles the machines with `target` and returns immediately. The controller calls it at every
   * tick. Every other node passes undefined, which cancels what it began while it was the
   * controller. No action is taken unless `isLatest` confirms that the target is current, because a
   * partitioned node also considers itself the controller and would stop the machines of members
   * that it does not know.
   */
  reconcile(target: MachineTarget | undefined, isLatest: () => Promise<boolean>): void;
  /** The reason why the provider's last attempt failed; undefined if it succeeded. */
  readonly problem: string | undefined;
  /** Cancels in-flight operations. */
  close(): Promise<void>;
}

export interface MachineTarget {
  readonly nodes: number;
  /** Names of the current members, whose machines must keep running. */
  readonly present: readonly string[];
  /** Names of former members whose machines may stop. Empty while machines are being added. */
  readonly gone: readonly string[];
  /** Names of former members that were declared lost. No node may join under such a name. */
  readonly lost?: readonly string[];
}

interface MemberOfTopology {
  readonly name: string;
  readonly state: 'in' | 'leaving' | 'gone' | 'lost' | 'standby';
  /** Whether it has no slots and cannot finish leaving, so that it is none of the wanted nodes. */
  readonly isDrainedAndDown?: boolean;
}

/**
 * Computes the target for the provider. A name can be reused, so a starting machine must not be
 * stopped because of an earlier member with its name. A machine is present as long as any of its
 * processes is.
 */
export function machineTarget(members: readonly MemberOfTopology[], wanted: number): MachineTarget {
  const isPresent = ({ state }: MemberOfTopology) => state !== 'gone' && state !== 'lost';
  const namesOf = (some: typeof members) => [...new Set(some.map(({ name }) => machineOf(name)))];
  const present = namesOf(members.filter(isPresent));
  const former = members.filter((each) => isFirstProcess(each) && !present.includes(each.name));
  const lost = namesOf(former.filter(({ state }) => state === 'lost'));
  const isCounted = (each: MemberOfTopology) => each.state !== 'standby' && !each.isDrainedAndDown;
  const counted = namesOf(members.filter(isPresent).filter(isCounted));
  const missing = wanted - counted.length;
  if (missing > 0) return { nodes: present.length + missing, present, gone: [], lost };
  return { nodes: present.length, present, gone: namesOf(former), lost };
}
