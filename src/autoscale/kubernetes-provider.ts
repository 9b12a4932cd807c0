// Starts and stops machines by scaling the StatefulSet that runs the nodes. A StatefulSet names its
// pods kvorum-0, kvorum-1 …, and always stops the pod with the highest ordinal. That pod's member
// is therefore the one that leaves, and a pod is stopped only after its member has left.
//
// Other tools may change the scale too, for example `kubectl apply` by accident, so it is checked
// every few seconds and restored. A scale of 0 is taken as intentional and kept: it stops the
// cluster.
//
// The address, token and certificate of the API server are read from their standard in-pod
// locations.

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { MachineTarget } from '../node/control/machines.ts';
import { callJson, type JsonAnswer, type JsonCall } from './json-call.ts';
import { type MachineProvider, scalingFailed } from './machine-driver.ts';

export const SERVICE_ACCOUNT = '/var/run/secrets/kubernetes.io/serviceaccount';

const MERGE_PATCH = 'application/merge-patch+json';
const CONFLICT = 409;
const ATTEMPTS_MAX = 5;

export interface KubernetesOptions {
  /** `NAME` in the namespace of this pod, or `NAMESPACE/NAME`. */
  readonly statefulSet: string;
  /** The environment, with the KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT of every pod. */
  readonly environment: NodeJS.ProcessEnv;
  /** The directory with `token`, `ca.crt` and `namespace`. */
  readonly serviceAccount?: string;
  readonly tokenFile?: string | undefined;
  readonly caFile?: string | undefined;
  readonly timeoutMs?: number;
}

export function kubernetesProvider(options: KubernetesOptions): MachineProvider {
  const name = options.statefulSet.split('/').at(-1) as string;
  return {
    title: `StatefulSet ${options.statefulSet}`,
    restores: true,
    leaverAmong(members) {
      const pods = members.filter((member) => numberOf(member, name) !== undefined);
      return pods.sort((a, b) => (numberOf(a, name) ?? 0) - (numberOf(b, name) ?? 0)).at(-1);
    },
    async provide(target, signal) {
      const api = await scaleApi(options, signal);
      for (let attempt = 1; ; attempt++) {
        const { metadata, spec } = scaleIn(await api({ method: 'GET' }), options.statefulSet);
        const replicas = replicasFor(target, name);
        // The API server omits a scale of 0.
        if (spec.replicas === undefined || spec.replicas === replicas) return;
        // With `resourceVersion`, the server rejects the patch after a concurrent change. That
        // change may only be a pod's status, so the patch is retried with the current state.
        const { resourceVersion } = metadata;
        const body = { metadata: { resourceVersion }, spec: { replicas } };
        const answer = await api({ method: 'PATCH', body, contentType: MERGE_PATCH });
        if (answer.status === CONFLICT && attempt < ATTEMPTS_MAX) continue;
        scaleIn(answer, options.statefulSet);
        return;
      }
    },
  };
}

/**
 * Returns the number of pods needed for `nodes` members, counting members outside this StatefulSet
 * and not counting pods named after lost members. The result is never so low that a member's pod
 * would stop.
 */
export function replicasFor({ nodes, present, lost = [] }: MachineTarget, name: string): number {
  const numbers = present.flatMap((member) => numberOf(member, name) ?? []);
  let able = nodes - (present.length - numbers.length);
  let replicas = 0;
  for (; able > 0; replicas++) if (!lost.includes(`${name}-${replicas}`)) able -= 1;
  return Math.max(1, replicas, ...numbers.map((number) => number + 1));
}

function numberOf(pod: string, statefulSet: string): number | undefined {
  const number = pod.startsWith(`${statefulSet}-`) ? pod.slice(statefulSet.length + 1) : '';
  return /^\d+$/.test(number) ? Number(number) : undefined;
}

type ScaleCall = Pick<JsonCall, 'method' | 'body' | 'contentType'>;

async function scaleApi(options: KubernetesOptions, signal: AbortSignal) {
  const { environment, serviceAccount = SERVICE_ACCOUNT, statefulSet, timeoutMs } = options;
  const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port = '443' } = environment;
  if (host === undefined) {
    const fix = 'Run the node in a pod, or use scale-command or scale-webhook.';
    throw scalingFailed('KUBERNETES_SERVICE_HOST is not set: this is no pod', fix);
  }
  const [name, given] = statefulSet.split('/').toReversed() as [string, string | undefined];
  const namespace = given ?? (await namespaceIn(serviceAccount));
  const path = `/apis/apps/v1/namespaces/${namespace}/statefulsets/${name}/scale`;
  const url = new URL(path, `https://${host.includes(':') ? `[${host}]` : host}:${port}`);
  const tokenFile = options.tokenFile ?? join(serviceAccount, 'token');
  const caFile = options.caFile ?? join(serviceAccount, 'ca.crt');
  return (call: ScaleCall) => callJson({ ...call, url, tokenFile, caFile, signal, timeoutMs });
}

async function namespaceIn(serviceAccount: string): Promise<string> {
  const path = join(serviceAccount, 'namespace');
  try {
    return (await readFile(path, 'utf8')).trim();
  } catch (error) {
    const fix = 'Give it with the name: scale-statefulset = "NAMESPACE/NAME".';
    throw scalingFailed(`no namespace of this pod in ${path}`, fix, error);
  }
}

/** The Kubernetes Scale resource. */
interface Scale {
  readonly metadata: { readonly resourceVersion?: string };
  readonly spec: { readonly replicas?: number };
}

const FIXES: Readonly<Record<number, string>> = {
  401: 'Check the token of the service account.',
  403: 'Allow its service account "get" and "patch" on the scale of this very StatefulSet.',
  404: 'Set scale-statefulset to the name of the StatefulSet of these pods.',
  [CONFLICT]: 'Something else changes it too. Leave the number to Kvorum alone.',
};

function scaleIn({ status, text }: JsonAnswer, statefulSet: string): Scale {
  const answer = parsed(text);
  if (status === 200 && isScale(answer)) return answer;
  const said = (answer as { message?: unknown } | undefined)?.message ?? text.slice(0, 200);
  const message = `the API server answered ${status} for StatefulSet ${statefulSet}: ${said}`;
  throw scalingFailed(message, FIXES[status] ?? 'See whether the API server is well.');
}

function parsed(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function isScale(answer: unknown): answer is Scale {
  const { metadata, spec } = (answer ?? {}) as Partial<Scale>;
  return metadata !== undefined && Number.isInteger(spec && (spec.replicas ?? 0));
}
