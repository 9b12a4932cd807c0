// Runs the pods of a real API server as local processes, with their own command, environment,
// Secrets, probes and preStop hook. Only what a container would isolate is substituted:
//
//   mount paths         directories of the pod; the data volume is a small tmpfs
//   the pod's address   a loopback address of its own, with free ports
//   DNS                 local-dns.ts, with only the names that resolve in every namespace
//   the image           the program of this checkout

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { get as getPlain } from 'node:http';
import { get as getEncrypted } from 'node:https';
import { dirname, join } from 'node:path';
import type { TestContext } from 'node:test';
import { PROGRAM } from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';
import { WATCHER_ENV } from '../support/internal-errors/internal-errors.ts';
import { type Kubernetes, NAMESPACE } from '../support/kubernetes.ts';
import { smallDisk } from '../support/small-disk.ts';
import { type PodVariable, resolveEnv } from './image.ts';

const DISK_MIB = 100;
const LOCAL_DNS = new URL('local-dns.ts', import.meta.url).href;

interface Probe {
  readonly httpGet: { readonly path: string; readonly port: string; readonly scheme: string };
}

interface Container extends Record<`${'startup' | 'liveness' | 'readiness'}Probe`, Probe> {
  readonly command?: readonly string[];
  readonly env: readonly PodVariable[];
  readonly envFrom?: readonly { readonly secretRef: { readonly name: string } }[];
  readonly ports: readonly { readonly name: string; readonly containerPort: number }[];
  readonly volumeMounts: readonly { readonly name: string; readonly mountPath: string }[];
  readonly lifecycle: { readonly preStop: { readonly exec: { readonly command: string[] } } };
}

interface Volume {
  readonly name: string;
  readonly secret?: { secretName: string; items: { key: string; path: string }[] };
  readonly configMap?: { readonly name: string };
  /** The volume with the token of the service account. */
  readonly projected?: object;
}

export interface Pod {
  readonly metadata: { readonly name: string; readonly annotations: Record<string, string> };
  readonly spec: {
    readonly nodeName?: string;
    readonly serviceAccountName: string;
    readonly hostname?: string;
    readonly subdomain?: string;
    readonly containers: readonly [Container];
    readonly volumes: readonly Volume[];
  };
}

export class PodProcess {
  /** Standard output and standard error so far. */
  output = '';
  readonly exited: Promise<number | null>;
  readonly #child: ChildProcess;

  constructor([program = '', ...args]: readonly string[], env: Record<string, string>) {
    this.#child = spawn(program, args, {
      env: { ...WATCHER_ENV, ...env },
      stdio: ['ignore', 'pipe', 'pipe'],
      detached: true,
    });
    for (const stream of [this.#child.stdout, this.#child.stderr]) {
      stream?.on('data', (chunk) => {
        this.output += chunk;
      });
    }
    this.exited = once(this.#child, 'close').then(([code]) => code);
  }

  /** Signals the process and its children. */
  kill(signal: NodeJS.Signals): Promise<number | null> {
    const { exitCode, signalCode, pid } = this.#child;
    if (exitCode === null && signalCode === null) process.kill(-(pid as number), signal);
    return this.exited;
  }
}

export interface LocalPod {
  readonly pod: Pod;
  readonly ip: string;
  /** The directory of the data volume. */
  readonly disk: string;
  /** Returns the local port that replaces a port of the container. */
  portOf(port: number | string): number;
  /** Runs a command in the container, by default the command of the container. */
  run(command?: readonly string[]): PodProcess;
  /** Sends a probe as the kubelet does, without credentials or verification. */
  probe(kind: 'startup' | 'liveness' | 'readiness'): Promise<boolean>;
  /** Updates the mounted Secrets as the kubelet does, by switching a symbolic link. */
  syncVolumes(): Promise<void>;
}

export async function startLocalKubelet(t: TestContext, kubernetes: Kubernetes) {
  const { directory } = kubernetes;
  const first = await freePorts(2);
  const ports: Record<string, number> = {
    ...{ 7001: first, 8001: first + 1_000, 9001: first + 2_000, 9101: first + 1 },
  };
  const hosts: Record<string, string> = {};
  const hostsFile = join(directory, 'hosts.json');
  const publish = (name: string, ip: string) => {
    hosts[`${name}.${NAMESPACE}.svc`] = ip;
    writeFileSync(`${hostsFile}.new`, JSON.stringify(hosts));
    renameSync(`${hostsFile}.new`, hostsFile);
  };
  const program = `'${process.execPath}' --import '${LOCAL_DNS}' '${PROGRAM}'`;
  const launcher = `#!/bin/sh\nexec ${program} "$@"\n`;
  const bin = mkdtempSync(join(directory, 'bin-'));
  writeFileSync(join(bin, 'kvorum'), launcher, { mode: 0o755 });
  const processes: PodProcess[] = [];
  let count = 0;

  async function admit(pod: Pod): Promise<LocalPod> {
    const { metadata, spec } = pod;
    const [container] = spec.containers;
    const ip = `127.0.1.${++count}`;
    const uid = String(count);
    const root = mkdtempSync(join(directory, 'pod-'));
    const disk = spec.hostname === undefined ? root : await smallDisk(t, DISK_MIB);
    if (spec.hostname !== undefined) publish(`${spec.hostname}.${spec.subdomain}`, ip);
    const localize = (value: string) => {
      if (value === '/data') return disk;
      if (container.volumeMounts.some(({ mountPath }) => value.startsWith(`${mountPath}/`))) {
        return join(root, value);
      }
      return value
        .replace('[::]', ip)
        .replace(/:([789]001|9101)\b/g, (_, port) => `:${ports[port]}`);
    };
    const variables = resolveEnv(container.env, {
      ...{ 'metadata.name': metadata.name, 'metadata.namespace': NAMESPACE },
      'metadata.uid': uid,
      'spec.nodeName': spec.nodeName as string,
    });
    const env = Object.fromEntries(
      Object.entries(variables).map(([name, value]) => [name, localize(value)]),
    );
    for (const { secretRef } of container.envFrom ?? []) {
      Object.assign(env, await readSecret(kubernetes, secretRef.name));
    }
    Object.assign(env, {
      ...{ PATH: `${bin}:${dirname(process.execPath)}:/usr/bin:/bin`, HOME: root },
      ...{ KUBERNETES_SERVICE_HOST: '127.0.0.1', KUBERNETES_SERVICE_PORT: String(kubernetes.port) },
      TEST_HOSTS: hostsFile,
      AWS_EC2_METADATA_DISABLED: 'true',
    });
    const portOf = (port: number | string) => {
      return ports[
        container.ports.find(({ name }) => name === port)?.containerPort ?? port
      ] as number;
    };
    const syncVolumes = () => writeVolumes(kubernetes, pod, root);
    await syncVolumes();
    return {
      ...{ pod, ip, disk, portOf, syncVolumes },
      run(command = container.command?.map(localize) ?? ['kvorum', 'start']) {
        processes.push(new PodProcess(command, env));
        return processes.at(-1) as PodProcess;
      },
      probe(kind) {
        const { path, port, scheme } = container[`${kind}Probe`].httpGet;
        const options = {
          host: ip,
          port: portOf(port),
          path,
          rejectUnauthorized: false,
          agent: false,
        };
        return new Promise((resolve) => {
          (scheme === 'HTTPS' ? getEncrypted : getPlain)(options, (response) => {
            resolve(response.resume().statusCode === 200);
          }).on('error', () => resolve(false));
        });
      },
    };
  }

  const killAll = () => Promise.all(processes.map((each) => each.kill('SIGKILL')));
  t.after(killAll);
  return {
    admit,
    killAll,
    /** Points the name of a Service at a pod. */
    route: (service: string, { ip }: LocalPod) => publish(service, ip),
  };
}

export async function readSecret(kubernetes: Kubernetes, name: string) {
  const { data } = await kubernetes.get('secret', name);
  return Object.fromEntries(Object.entries<string>(data).map(([key, value]) => [key, atob(value)]));
}

async function writeVolumes(kubernetes: Kubernetes, { spec }: Pod, root: string): Promise<void> {
  for (const { name, mountPath } of spec.containers[0].volumeMounts) {
    const { secret, configMap, projected } = spec.volumes.find(
      (each) => each.name === name,
    ) as Volume;
    let files: [string, string | undefined][];
    if (configMap) files = Object.entries((await kubernetes.get('configmap', configMap.name)).data);
    else if (secret) {
      const data = await readSecret(kubernetes, secret.secretName);
      files = secret.items.map(({ key, path }) => [path, data[key]]);
    } else if (projected) {
      const token = await kubernetes.kubectl('create', 'token', spec.serviceAccountName);
      files = Object.entries({ token, 'ca.crt': readFileSync(kubernetes.caFile, 'utf8') });
    } else continue;
    const version = mkdtempSync(join(root, 'version-'));
    for (const [path, content] of files) writeFileSync(join(version, path), content as string);
    mkdirSync(join(root, mountPath, '..'), { recursive: true });
    symlinkSync(version, `${version}.link`);
    renameSync(`${version}.link`, join(root, mountPath));
  }
}
