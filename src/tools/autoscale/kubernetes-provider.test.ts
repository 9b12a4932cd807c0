import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import { loopbackCertificate } from '../../../test/support/host/test-certificate.ts';
import { hasCode } from '../../base/errors.ts';
import type { MachineTarget } from '../../cluster/node/control/scaling/machines.ts';
import { kubernetesProvider, replicasFor } from './kubernetes-provider.ts';

const NEVER = new AbortController().signal;
const STATEFULSET = '/apis/apps/v1/namespaces/shop/statefulsets/kvorum';
const SCALE = `${STATEFULSET}/scale`;

/** A fake Kubernetes API server that implements the scale subresource of one StatefulSet. */
class ApiServer {
  replicas = 3;
  token = 'first';
  mayPatch = true;
  mayReadStatefulSet = true;
  firstOrdinal = 0;
  isStuck = false;
  version = 41;
  /** A hook that runs between a request and its response. */
  beforeResponse = (): void => undefined;
  readonly seen: string[] = [];

  async respond(request: IncomingMessage): Promise<readonly [number, unknown]> {
    const { method, url, headers } = request;
    const body = await text(request);
    this.seen.push(`${method} ${url}`);
    if (headers.authorization !== `Bearer ${this.token}`) return refusal(401, 'Unauthorized');
    if (url === STATEFULSET) {
      if (!this.mayReadStatefulSet) return refusal(403, 'statefulsets.apps "kvorum" is forbidden');
      const ordinals = this.firstOrdinal === 0 ? undefined : { start: this.firstOrdinal };
      return [200, { metadata: {}, spec: { replicas: this.replicas, ordinals } }];
    }
    if (url !== SCALE) return refusal(404, 'statefulsets.apps "other" not found');
    if (method === 'GET') {
      const response = this.#scale();
      this.beforeResponse();
      return [200, response];
    }
    if (method !== 'PATCH') return refusal(405, 'the server does not allow this method');
    if (!this.mayPatch) return refusal(403, 'statefulsets.apps "kvorum" is forbidden');
    const type = headers['content-type'];
    if (type !== 'application/merge-patch+json') return refusal(415, `the body was ${type}`);
    const { metadata, spec } = JSON.parse(body);
    const isStale = metadata.resourceVersion !== String(this.version);
    if (isStale) return refusal(409, 'the object has been modified');
    this.replicas = spec.replicas;
    this.version += 1;
    return [200, this.#scale()];
  }

  #scale(): unknown {
    const metadata = { name: 'kvorum', namespace: 'shop', resourceVersion: String(this.version) };
    const { replicas } = this;
    const status = { replicas, selector: 'app=kvorum' };
    // The real API server omits fields that are 0.
    const spec = replicas === 0 ? {} : { replicas };
    return { kind: 'Scale', apiVersion: 'autoscaling/v1', metadata, spec, status };
  }
}

function refusal(code: number, message: string): readonly [number, unknown] {
  return [code, { kind: 'Status', apiVersion: 'v1', status: 'Failure', message, code }];
}

/**
 * Sets up the environment of a pod: an API server with its own certificate, and service account
 * files.
 */
async function pod(t: TestContext) {
  const certificate = loopbackCertificate();
  const api = new ApiServer();
  const server = createServer(certificate, async (request, response) => {
    const [status, body] = await api.respond(request);
    if (!api.isStuck) response.writeHead(status).end(JSON.stringify(body));
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const serviceAccount = await mkdtemp(join(tmpdir(), 'kvorum-account-'));
  t.after(async () => {
    server.closeAllConnections();
    server.close();
    await rm(serviceAccount, { recursive: true });
  });
  const write = (name: string, content: string) => writeFile(join(serviceAccount, name), content);
  await write('token', 'first\n');
  await write('namespace', 'shop');
  await write('ca.crt', certificate.cert);
  const { port } = server.address() as AddressInfo;
  const environment = {
    KUBERNETES_SERVICE_HOST: '127.0.0.1',
    KUBERNETES_SERVICE_PORT: String(port),
  };
  const options = { statefulSet: 'kvorum', environment, serviceAccount };
  return { api, write, options };
}

const members = (count: number) => Array.from({ length: count }, (_, at) => `kvorum-${at}`);

function target(nodes: number, gone: readonly string[] = []): MachineTarget {
  return { nodes, present: members(nodes), gone };
}

test('the scale follows the node count, and is patched only if it differs', async (t) => {
  const { api, write, options } = await pod(t);
  const provider = kubernetesProvider(options);
  await provider.provide(target(5), NEVER);
  equal(api.replicas, 5);
  await provider.provide(target(5), NEVER);
  const scaleCalls = api.seen.filter((call) => call.endsWith('/scale'));
  deepEqual(scaleCalls, [`GET ${SCALE}`, `PATCH ${SCALE}`, `GET ${SCALE}`]);
  await provider.provide({ ...target(4), present: members(5) }, NEVER);
  equal(api.replicas, 5, 'kvorum-4 is still a member');
  await provider.provide(target(4, ['kvorum-4']), NEVER);
  equal(api.replicas, 4);
  api.token = 'second';
  await write('token', 'second\n');
  await kubernetesProvider({ ...options, statefulSet: 'shop/kvorum' }).provide(target(6), NEVER);
  equal(api.replicas, 6, 'the token was renewed');
});

test('the first ordinal is not added to the scale, and is never guessed', async (t) => {
  const { api, options } = await pod(t);
  const provider = kubernetesProvider(options);
  const fromTen = { nodes: 4, present: ['kvorum-10', 'kvorum-11', 'kvorum-12'], gone: [] };
  api.firstOrdinal = 10;
  await provider.provide(fromTen, NEVER);
  equal(api.replicas, 4);
  await provider.provide({ ...fromTen, lost: ['kvorum-13'] }, NEVER);
  equal(api.replicas, 5);
  api.mayReadStatefulSet = false;
  await rejects(provider.provide(fromTen, NEVER), /answered 403/);
  api.firstOrdinal = 0;
  await provider.provide(target(6), NEVER);
  equal(api.replicas, 6, 'the scale subresource is enough while pod 0 is a member');
});

test('a concurrent change is re-read, not overwritten', async (t) => {
  const { api, options } = await pod(t);
  api.replicas = 6;
  api.beforeResponse = () => {
    if (api.version === 41) api.replicas = 0;
    api.version = 42;
  };
  await kubernetesProvider(options).provide(target(4), NEVER);
  equal(api.replicas, 0, 'somebody has stopped the cluster');
});

test("the pod count matches the wanted members and keeps each member's pod", () => {
  const of = (nodes: number, present: readonly string[], ...lost: string[]) => {
    return replicasFor({ nodes, present, gone: [], lost }, 'kvorum');
  };
  equal(of(5, members(3)), 5);
  equal(of(4, members(4)), 4, 'pods that never came are not wanted any more');
  equal(of(3, ['kvorum-0', 'kvorum-1', 'kvorum-4']), 5, 'kvorum-4 has copies');
  equal(of(5, ['kvorum-0', 'kvorum-2', 'kvorum-3'], 'kvorum-1'), 6, 'kvorum-1 may never join');
  equal(of(5, ['n1', 'n2', 'kvorum-0']), 3, 'two members are no pods');
  equal(of(3, ['n1', 'n2', 'n3']), 1);
});

test('the member with the highest ordinal leaves, regardless of join order', async (t) => {
  const { options } = await pod(t);
  const provider = kubernetesProvider(options);
  equal(provider.chooseLeaver(['kvorum-0', 'kvorum-10', 'kvorum-9', 'kvorum-1']), 'kvorum-10');
  equal(provider.chooseLeaver(['n1', 'kvorum-x', 'kvorum-']), undefined);
});

test('each failure says what to do, and changes nothing', async (t) => {
  const { api, write, options } = await pod(t);
  const fails = (
    expected: RegExp,
    changed: Partial<typeof options> & { timeoutMs?: number } = {},
  ) => {
    const provider = kubernetesProvider({ ...options, ...changed });
    return rejects(provider.provide(target(5), NEVER), (error) => {
      ok(hasCode(error, 'SCALING_FAILED'), String(error));
      match(`${error.message} (${error.fix})`, expected);
      return true;
    });
  };
  api.mayPatch = false;
  await fails(/answered 403 .*"kvorum" is forbidden \(Grant the service account .* "patch"/);
  api.mayPatch = true;
  api.beforeResponse = () => {
    api.version += 1;
  };
  await fails(/answered 409 .*has been modified \(Another controller also scales/);
  await fails(/answered 404 .*\(Set scale-statefulset/, { statefulSet: 'other' });
  await fails(/not running in a pod/, { environment: {} as typeof options.environment });
  api.isStuck = true;
  await fails(/did not answer within 300 ms/, { timeoutMs: 300 });
  api.isStuck = false;
  await write('token', 'old');
  await fails(/answered 401 .*Unauthorized \(Check the token/);
  await write('ca.crt', loopbackCertificate().cert);
  await fails(/cannot talk to https:\/\/127\.0\.0\.1:\d+: .*certificate/);
  await rm(join(options.serviceAccount, 'token'));
  await fails(/cannot read .*token/);
  equal(api.replicas, 3);
});
