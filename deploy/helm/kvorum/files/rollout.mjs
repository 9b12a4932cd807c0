// The program of the Jobs in templates/rollout.yaml. It is part of the chart, so that it works with
// the image of any release.
//
//   rollout.mjs replace STATEFULSET…    replaces the outdated pods, one at a time
//   rollout.mjs prepare STATEFULSET…    stops Kubernetes from replacing pods by itself
//
// It keeps no state, so after an error Kubernetes simply starts it again. Running pods are evicted
// and not deleted, so that the disruption budget also counts the pods that a drain has stopped.

import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { chooseStep } from './rollout-step.mjs';

const POLL_MS = 1_000;
const REQUEST_TIMEOUT_MS = 30_000;
/** The object is gone, it has changed since it was read, or the disruption budget is used up. */
const TRY_LATER = [404, 409, 429];

const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port } = process.env;
const { POD_NAMESPACE: namespace, TOKEN_FILE: tokenFile } = process.env;
const origin = `https://${host.includes(':') ? `[${host}]` : host}:${port}`;
const setPath = (name) => `/apis/apps/v1/namespaces/${namespace}/statefulsets/${name}`;
const podPath = (name) => `/api/v1/namespaces/${namespace}/pods/${name}`;

/** Resolves with the answer, or with undefined if its status is one of `tolerated`. */
async function request(method, path, { body, tolerated = [] } = {}) {
  const headers = {
    // The kubelet renews the token.
    authorization: `Bearer ${readFileSync(tokenFile, 'utf8').trim()}`,
    'content-type': method === 'PATCH' ? 'application/merge-patch+json' : 'application/json',
  };
  const signal = AbortSignal.timeout(REQUEST_TIMEOUT_MS);
  const response = await fetch(origin + path, {
    method,
    headers,
    body: JSON.stringify(body),
    signal,
  });
  const text = await response.text();
  if (response.ok) return JSON.parse(text);
  if (tolerated.includes(response.status)) return undefined;
  throw new Error(`Kubernetes answered ${response.status} to ${method} ${path}: ${text}`);
}

/** Returns the argument of chooseStep(), or undefined while a new revision is not yet known. */
async function readMembers(sets) {
  const members = [];
  for (const set of sets) {
    const { metadata, spec, status } = await request('GET', setPath(set));
    if (status.observedGeneration !== metadata.generation) return undefined;
    for (let ordinal = 0; ordinal < spec.replicas; ordinal++) {
      const name = `${set}-${ordinal}`;
      const pod = await request('GET', podPath(name), { tolerated: [404] });
      members.push({ name, pod, revision: status.updateRevision });
    }
  }
  return members;
}

/** Carries out a step, and returns a line for the log. */
async function takeStep({ kind, pod, names }) {
  if (kind === 'wait') return `waiting for these pods to be ready: ${names.join(', ')}`;
  const { name, uid, resourceVersion } = pod.metadata;
  const deleteOptions = { preconditions: { uid, resourceVersion } };
  const eviction = { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { name }, deleteOptions };
  const [method, path, body] =
    kind === 'evict'
      ? ['POST', `${podPath(name)}/eviction`, eviction]
      : ['DELETE', podPath(name), deleteOptions];
  const answer = await request(method, path, { body, tolerated: TRY_LATER });
  return answer ? `replacing ${name}` : `waiting for the permission to replace ${name}`;
}

async function replacePods(sets) {
  for (let previous; ; await sleep(POLL_MS)) {
    const members = await readMembers(sets);
    if (members === undefined) continue;
    const step = chooseStep(members);
    if (step.kind === 'done') break;
    const line = await takeStep(step);
    if (line !== previous) console.log(line);
    previous = line;
  }
  console.log('all pods are up to date and ready');
}

async function prepareSets(sets) {
  const body = { spec: { updateStrategy: { type: 'OnDelete', rollingUpdate: null } } };
  for (const set of sets) await request('PATCH', setPath(set), { body });
}

const [command, ...sets] = process.argv.slice(2);
await { replace: replacePods, prepare: prepareSets }[command](sets);
