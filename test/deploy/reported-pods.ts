// Reports the life of the node pods of a release to Kubernetes as a kubelet does, without running
// them, and records how many of them are unavailable at once.

import { KUBERNETES_WAIT, type Kubernetes } from '../support/kubernetes.ts';
import { until } from '../support/until.ts';

interface PodState {
  readonly metadata: { readonly name: string; readonly deletionTimestamp?: string };
  readonly spec: { readonly nodeName?: string; readonly containers: readonly [{ image: string }] };
  readonly status: { readonly phase: string };
}

const RUNNING = JSON.stringify({
  status: {
    phase: 'Running',
    conditions: [{ type: 'Ready', status: 'True' }],
    containerStatuses: [{ name: 'kvorum', ready: true, started: true, state: { running: {} } }],
  },
});

export class ReportedPods {
  readonly #kubernetes: Kubernetes;
  readonly #selector: string;

  constructor(kubernetes: Kubernetes, release: string) {
    this.#kubernetes = kubernetes;
    this.#selector = `app.kubernetes.io/instance=${release},app.kubernetes.io/component=node`;
  }

  /** Removes terminating pods and starts new pods. Returns the pods as they were before. */
  async advance(): Promise<readonly PodState[]> {
    const { get, kubectl } = this.#kubernetes;
    const pods: PodState[] = (await get('pods', `--selector=${this.#selector}`)).items;
    for (const { metadata, spec, status } of pods) {
      if (metadata.deletionTimestamp !== undefined) {
        await kubectl('delete', 'pod', metadata.name, '--force', '--wait=false');
      } else if (spec.nodeName !== undefined && status.phase === 'Pending') {
        await kubectl('patch', 'pod', metadata.name, '--subresource=status', `--patch=${RUNNING}`);
      }
    }
    return pods;
  }

  /** Advances the pods until `work` ends. Only advance() makes a pod ready, so it sees each gap. */
  async follow(work: Promise<unknown>) {
    let isOver = false;
    const end = () => {
      isOver = true;
    };
    work.then(end, end);
    const stopped: string[] = [];
    const readyCounts: number[] = [];
    const poll = async () => {
      const wasOver = isOver;
      const pods = await this.advance();
      const stopping = pods.filter(({ metadata }) => metadata.deletionTimestamp !== undefined);
      stopped.push(...stopping.map(({ metadata }) => metadata.name));
      const running = pods.filter(({ status }) => status.phase === 'Running');
      readyCounts.push(running.filter((pod) => !stopping.includes(pod)).length);
      return wasOver && pods;
    };
    const pods = await until('the end of the rollout', poll, KUBERNETES_WAIT);
    await work;
    return {
      unreadyMax: pods.length - Math.min(...readyCounts),
      stopped: stopped.toSorted(),
      images: [...new Set(pods.map(({ spec }) => spec.containers[0].image))],
    };
  }
}
