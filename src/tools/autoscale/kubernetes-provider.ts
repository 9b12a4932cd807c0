// Starts and stops machines by scaling the StatefulSet that runs the nodes. A StatefulSet names its
// pods kvorum-0, kvorum-1 …, and always stops the pod with the highest ordinal. That pod's member
// is therefore the one that leaves, and a pod is stopped only after its member has left. With
// `spec.ordinals.start` the ordinals begin at that number.
//
// Other tools may change the scale too, for example `kubectl apply` by accident, so it is checked
// every few seconds and restored. A scale of 0 is taken as intentional and kept: it stops the
// cluster.
//
// The address, token and certificate of the API server are read from their standard in-pod
// locations.

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { MachineTarget } from '../../cluster/node/control/scaling/machines.ts';
import { callJson, type JsonCall, type JsonResponse } from './json-call.ts';
import { type MachineProvider, scalingFailed } from './machine-driver.ts';

const SERVICE_ACCOUNT = '/var/run/secrets/kubernetes.io/serviceaccount';

const MERGE_PATCH = 'application/merge-patch+json';
const FORBIDDEN = 403;
const CONFLICT = 409;
const ATTEMPTS_MAX = 5;

export interface KubernetesOptions {
  /** The StatefulSet to scale: `NAME` in the namespace of this pod, or `NAMESPACE/NAME`. */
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
    chooseLeaver(members) {
      const pods = members.filter((member) => ordinalOf(member, name) !== undefined);
      return pods.sort((a, b) => (ordinalOf(a, name) ?? 0) - (ordinalOf(b, name) ?? 0)).at(-1);
    },
    async provide(target, signal) {
      const api = await scaleApi(options, signal);
      const replicas = replicasFor(target, name, await readFirstOrdinal(api, target, options));
      for (let attempt = 1; ; attempt++) {
        const { metadata, spec } = parseScale(await api({ method: 'GET' }), options.statefulSet);
        // The API server omits a scale of 0.
        if (spec.replicas === undefined || spec.replicas === replicas) return;
        // With `resourceVersion`, the server rejects the patch after a concurrent change. That
        // change may only be a pod's status, so the patch is retried with the current state.
        const { resourceVersion } = metadata;
        const body = { metadata: { resourceVersion }, spec: { replicas } };
        const response = await api({ method: 'PATCH', body, contentType: MERGE_PATCH });
        if (response.status === CONFLICT && attempt < ATTEMPTS_MAX) continue;
        parseScale(response, options.statefulSet);
        return;
      }
    },
  };
}

/**
 * Returns the number of pods needed for `nodes` members, counting members outside this StatefulSet
 * and not counting pods named after lost members. The result is never so low that a member's pod
 * would stop. `first` is the ordinal of the first pod.
 */
export function replicasFor(target: MachineTarget, name: string, first = 0): number {
  const { nodes, present, lost = [] } = target;
  const ordinals = present.flatMap((member) => ordinalOf(member, name) ?? []);
  const numbers = ordinals.map((ordinal) => ordinal - first).filter((number) => number >= 0);
  let podsNeeded = nodes - (present.length - numbers.length);
  let replicas = 0;
  for (; podsNeeded > 0; replicas++)
    if (!lost.includes(`${name}-${first + replicas}`)) podsNeeded -= 1;
  return Math.max(1, replicas, ...numbers.map((number) => number + 1));
}

/** Reads `spec.ordinals.start`, which the scale subresource lacks. */
async function readFirstOrdinal(
  api: Awaited<ReturnType<typeof scaleApi>>,
  { present }: MachineTarget,
  { statefulSet }: KubernetesOptions,
): Promise<number> {
  const response = await api({ method: 'GET' }, '');
  // A role may grant only the scale subresource. That is enough while pod 0 is a member.
  const hasPodZero = present.includes(`${statefulSet.split('/').at(-1)}-0`);
  if (response.status === FORBIDDEN && hasPodZero) return 0;
  return parseScale(response, statefulSet).spec.ordinals?.start ?? 0;
}

function ordinalOf(pod: string, statefulSet: string): number | undefined {
  const number = pod.startsWith(`${statefulSet}-`) ? pod.slice(statefulSet.length + 1) : '';
  return /^\d+$/.test(number) ? Number(number) : undefined;
}

type ScaleCall = Pick<JsonCall, 'method' | 'body' | 'contentType'>;

async function scaleApi(options: KubernetesOptions, signal: AbortSignal) {
  const { environment, serviceAccount = SERVICE_ACCOUNT, statefulSet, timeoutMs } = options;
  const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port = '443' } = environment;
  if (host === undefined) {
    const fix = 'Run the node in a pod, or use scale-command or scale-webhook.';
    throw scalingFailed(
      'KUBERNETES_SERVICE_HOST is not set: this node is not running in a pod',
      fix,
    );
  }
  const [name, explicitNamespace] = statefulSet.split('/').toReversed() as [
    string,
    string | undefined,
  ];
  const namespace = explicitNamespace ?? (await readNamespace(serviceAccount));
  const path = `/apis/apps/v1/namespaces/${namespace}/statefulsets/${name}`;
  const origin = `https://${host.includes(':') ? `[${host}]` : host}:${port}`;
  const tokenFile = options.tokenFile ?? join(serviceAccount, 'token');
  const caFile = options.caFile ?? join(serviceAccount, 'ca.crt');
  return (call: ScaleCall, subresource = '/scale') => {
    const url = new URL(`${path}${subresource}`, origin);
    return callJson({ ...call, url, tokenFile, caFile, signal, timeoutMs });
  };
}

async function readNamespace(serviceAccount: string): Promise<string> {
  const path = join(serviceAccount, 'namespace');
  try {
    return (await readFile(path, 'utf8')).trim();
  } catch (error) {
    const fix = 'Specify the namespace with the name: scale-statefulset = "NAMESPACE/NAME".';
    throw scalingFailed(`cannot read the namespace of this pod from ${path}`, fix, error);
  }
}

/** The fields of a StatefulSet and of its Scale resource. Only the former has `ordinals`. */
interface Scale {
  readonly metadata: { readonly resourceVersion?: string };
  readonly spec: { readonly replicas?: number; readonly ordinals?: { readonly start?: number } };
}

const FIXES: Readonly<Record<number, string>> = {
  401: 'Check the token of the service account.',
  [FORBIDDEN]:
    'Grant the service account "get" on this StatefulSet, and "get" and "patch" on the scale ' +
    'subresource.',
  404: 'Set scale-statefulset to the name of the StatefulSet of these pods.',
  [CONFLICT]:
    'Another controller also scales this StatefulSet. Let only Kvorum set its ' + 'replica count.',
};

function parseScale({ status, text }: JsonResponse, statefulSet: string): Scale {
  const response = tryParseJson(text);
  if (status === 200 && isScale(response)) return response;
  const detail = (response as { message?: unknown } | undefined)?.message ?? text.slice(0, 200);
  const message = `the API server answered ${status} for StatefulSet ${statefulSet}: ${detail}`;
  throw scalingFailed(message, FIXES[status] ?? 'Check the health of the API server.');
}

function tryParseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function isScale(response: unknown): response is Scale {
  const { metadata, spec } = (response ?? {}) as Partial<Scale>;
  return metadata !== undefined && Number.isInteger(spec && (spec.replicas ?? 0));
}
