// Decides the next step of a rollout over several StatefulSets, so that it stops at most one
// running node at a time. rollout.mjs carries out the steps.

/**
 * Takes `{ name, pod, revision }` for each pod that should exist: the object from Kubernetes, if
 * there is one, and the revision that it should have. Returns one of:
 *
 *   { kind: 'delete', pod }   an outdated pod whose node does not run
 *   { kind: 'evict', pod }    an outdated pod, while all other pods are ready
 *   { kind: 'wait', names }   these pods must become ready first
 *   { kind: 'done' }
 */
export function chooseStep(members) {
  const outdated = members.filter(({ pod, revision }) => {
    return isPresent(pod) && pod.metadata.labels['controller-revision-hash'] !== revision;
  });
  // Such a pod serves no replica. Replacing it at once lets an upgrade repair a failed upgrade.
  const stopped = outdated.find(({ pod }) => !isStarted(pod));
  if (stopped !== undefined) return { kind: 'delete', pod: stopped.pod };
  const unready = members.filter(({ pod }) => !isReady(pod));
  const next = outdated.findLast((member) => unready.every((other) => other === member));
  if (next !== undefined) return { kind: 'evict', pod: next.pod };
  if (unready.length === 0) return { kind: 'done' };
  return { kind: 'wait', names: unready.map(({ name }) => name) };
}

/** A terminating pod still reports that it is ready. */
function isPresent(pod) {
  return pod !== undefined && pod.metadata.deletionTimestamp === undefined;
}

function isStarted({ status }) {
  return status.containerStatuses?.some(({ name, started }) => name === 'kvorum' && started);
}

function isReady(pod) {
  const isTrue = ({ type, status }) => type === 'Ready' && status === 'True';
  return isPresent(pod) && pod.status.conditions?.some(isTrue);
}
