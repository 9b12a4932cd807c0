// Tests the decisions of the chart's rollout Job for every state of three pods.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { chooseStep } from '../../deploy/helm/kvorum/files/rollout-step.mjs';

const PHASES = ['absent', 'pending', 'crashed', 'unready', 'ready', 'terminating'] as const;
const STATES = PHASES.flatMap((phase) => ['old', 'new'].map((revision) => ({ phase, revision })));

type State = (typeof STATES)[number];

function podOf(name: string, { phase, revision }: State) {
  if (phase === 'absent') return undefined;
  const isReady = phase === 'ready' || phase === 'terminating';
  const labels = { 'controller-revision-hash': revision };
  const status = {
    conditions: [{ type: 'Ready', status: isReady ? 'True' : 'False' }],
    containerStatuses: [
      { name: 'sidecar', started: true },
      { name: 'kvorum', started: phase !== 'crashed' },
    ],
  };
  return {
    metadata: { name, labels, deletionTimestamp: phase === 'terminating' ? 'now' : undefined },
    status: phase === 'pending' ? {} : status,
  };
}

test('a rollout stops a running node only while all other nodes are ready', () => {
  const clusters = STATES.flatMap((a) => STATES.flatMap((b) => STATES.map((c) => [a, b, c])));
  for (const states of clusters) {
    const members = states.map((state, index) => {
      return { name: `${index}`, pod: podOf(`${index}`, state), revision: 'new' };
    });
    const step = chooseStep(members);
    const context = JSON.stringify(states);
    const isStopped = ({ phase }: State) => phase === 'pending' || phase === 'crashed';
    const unready = states.filter(({ phase }) => phase !== 'ready');
    const outdated = states.filter(({ revision }) => revision === 'old');
    equal(step.kind === 'done', unready.length + outdated.length === 0, context);
    if (step.kind === 'wait') {
      ok(unready.length > 0 && !outdated.some(isStopped), context);
    } else if (step.kind !== 'done') {
      const index = Number(step.pod.metadata.name);
      const chosen = states[index] as State;
      const others = states.toSpliced(index, 1).map(({ phase }) => phase);
      equal(chosen.revision, 'old', context);
      equal(step.kind === 'delete', isStopped(chosen), context);
      if (step.kind === 'evict') deepEqual(others, ['ready', 'ready'], context);
    }
  }
});
