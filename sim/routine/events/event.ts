// What a routine event is, and what it works with.

import type { DaemonCluster } from '../../cluster/daemon-cluster.ts';
import type { SimWorld } from '../../world/sim-host.ts';
import type { SimRandom } from '../../world/sim-random.ts';
import type { Application } from '../application.ts';
import type { Lifetimes } from '../lifetimes.ts';
import type { Operator } from '../operator.ts';

export interface EventContext {
  readonly world: SimWorld;
  readonly random: SimRandom;
  readonly cluster: DaemonCluster;
  readonly operator: Operator;
  readonly application: Application;
  readonly lifetimes: Lifetimes;
}

/** It begins on a healthy cluster. Afterwards the run waits until the cluster is healthy again. */
export type RoutineEvent = (context: EventContext) => Promise<void>;
