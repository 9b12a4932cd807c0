// What deploy/Dockerfile gives to each container.

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../tidy/source-file.ts';

export const DOCKERFILE = readFileSync(join(ROOT, 'deploy/Dockerfile'), 'utf8');

/** The `KVORUM_…` environment variables of the image. Containers add their own variables. */
export const IMAGE_ENV: Readonly<Record<string, string>> = Object.fromEntries(
  [...DOCKERFILE.matchAll(/^[^#\n]*(KVORUM_\w+)=(\S+)/gm)].map(([, name, value]) => [name, value]),
);

export interface PodVariable {
  readonly name: string;
  readonly value?: string;
  readonly valueFrom?: { readonly fieldRef: { readonly fieldPath: string } };
}

/** Builds the environment of a container as the kubelet does. `fields` are those of the pod. */
export function resolveEnv(
  variables: readonly PodVariable[],
  fields: Readonly<Record<string, string>>,
): Record<string, string> {
  const env: Record<string, string> = {};
  for (const { name, value = '', valueFrom } of variables) {
    env[name] = valueFrom
      ? (fields[valueFrom.fieldRef.fieldPath] as string)
      : value.replace(/\$\((\w+)\)/g, (reference, other) => env[other] ?? reference);
  }
  return { ...IMAGE_ENV, ...env };
}
