// Tests the declared routes and the metrics over a real node on a simulated machine.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { request } from 'node:http';
import { finished } from 'node:stream/promises';
import { type TestContext, test } from 'node:test';
import fastify, { type FastifyInstance, type RouteOptions } from 'fastify';
import { SimCluster } from '../../../sim/cluster/cluster.ts';
import { SimWorld } from '../../../sim/world/sim-host.ts';
import { startTestServer } from '../../../test/support/server/test-resp-server.ts';
import { TestStore } from '../../../test/support/server/test-store.ts';
import { silentLog } from '../../base/host/node-log.ts';
import { BATCH_BYTES_MAX } from '../../cluster/keyspace/bulk-load/load-batch.ts';
import type { ProposedChange } from '../../cluster/node/control/members/change-preview.ts';
import type {
  ChangePreview,
  JoiningNode,
  TopologyReport,
} from '../../cluster/node/control/members/member-changes.ts';
import type { StopAdvice } from '../../cluster/node/control/members/stop-advice.ts';
import type { Explanation } from '../../cluster/node/explanation.ts';
import { createKeyspaceFormat } from '../../tools/config/keyspace-options.ts';
import type { ExplanationResponse } from '../api/keys.ts';
import type {
  JoinBody,
  PlanBody,
  PlanResponse,
  StopResponse,
  TopologyResponse,
} from '../api/members.ts';
import type { Json } from '../api/schema.ts';
import type { StatusResponse } from '../api/status.ts';
import { metricsPage } from '../reports/metrics/metrics-page.ts';
import type { StatusPage } from './admin/status-routes.ts';
import { newHttpApp } from './http-app.ts';
import type { NodeView, RunningNode } from './node-view.ts';
import { ProblemResponse } from './route.ts';

type ObjectsOf<T> = unknown extends T ? unknown : Extract<T, object>;

/** The names of the fields of `Actual`, at any depth, that the type of a schema lacks. */
type Undescribed<Actual, Described> = Actual extends string | number | boolean | undefined
  ? never
  : unknown extends Described
    ? never
    : Actual extends readonly (infer Item)[]
      ? Undescribed<Item, Extract<Described, readonly unknown[]>[number]>
      : {
          [Key in keyof Actual]-?: Key extends keyof Described
            ? Undescribed<Actual[Key], ObjectsOf<Described[Key]>>
            : Key;
        }[keyof Actual];

// route() checks that a handler returns what the schema promises. This is the other direction: the
// type check fails if the node gains a field that the API does not describe.
undefined as unknown as
  | Undescribed<StatusPage, StatusResponse>
  | Undescribed<TopologyReport, Json<typeof TopologyResponse>>
  | Undescribed<StopAdvice, Json<typeof StopResponse>>
  | Undescribed<ChangePreview, PlanResponse>
  | Undescribed<ProposedChange, Json<typeof PlanBody>>
  | Undescribed<Omit<JoiningNode, 'clusterUuid' | 'inNewPod' | 'release' | 'storage'>, JoinBody>
  | Undescribed<Explanation, ExplanationResponse> satisfies never;

/** Returns the app of a node that is starting, and a function that completes the start. */
async function createApp(t: TestContext) {
  const store = new TestStore();
  const resp = await startTestServer({ store });
  let node: RunningNode | undefined;
  const view: NodeView = {
    name: 'n1',
    clusterName: 'test',
    store,
    resp,
    running: () => node,
    events: { list: () => [] },
    backups: { records: [], add() {} },
    stage: () => (node === undefined ? 'starting' : 'serving'),
    keyspaceFormat: createKeyspaceFormat([]),
    security: {
      certificateEndsMs: undefined,
      connections: { tls: 0, plain: 0, refused: 0 },
    },
    logLines: () => ({ written: 0, dropped: 0, repeated: 0, waiting: 0 }),
  };
  const page = metricsPage(view);
  const app = await newHttpApp({
    names: [],
    view,
    log: silentLog,
    metricsPage: async () => page,
    onUnreadable() {},
  });
  t.after(() => Promise.all([app.close(), resp.close()]));
  const startNode = async () => {
    const world = new SimWorld(1, { linesKept: 0 });
    const cluster = new SimCluster(world, 1, { storage: {} });
    await world.settle(cluster.start('n1'));
    node = cluster.node('n1');
  };
  return { app, startNode };
}

test('the schemas of all routes compile, although a node compiles them on first use', async (t) => {
  const routes: RouteOptions[] = [];
  const watch = (message: unknown) => {
    const created = (message as { fastify: FastifyInstance }).fastify;
    created.addHook('onRoute', (route) => void routes.push(route));
  };
  subscribe('fastify.initialization', watch);
  await createApp(t);
  unsubscribe('fastify.initialization', watch);
  const described = routes.filter(({ method, schema }) => method !== 'HEAD' && !schema?.hide);
  ok(described.length > 50);
  const eager = fastify().addSchema(ProblemResponse);
  for (const { method, url, schema } of described)
    eager.route({ method, url, schema, handler() {} });
  await eager.ready();
});

test('a node that is starting rejects every request that needs its data', async (t) => {
  const { app } = await createApp(t);
  await app.ready();
  const { paths } = app.swagger() as { paths: Record<string, { get?: unknown }> };
  const served = [];
  for (const [path, { get }] of Object.entries(paths)) {
    if (get === undefined) continue;
    const query =
      { copies: '?slots=0', chunks: '?from=AA' }[path.split('/').at(-1) as string] ?? '';
    const url = path.replace('{keyspace}', '0').replace(/\{\w+\}/g, '1') + query;
    if ((await app.inject(url)).statusCode !== 503) served.push(path);
  }
  const expected = '/healthz /metrics /v1/commands /v1/hot-keys /v1/session /v1/traffic';
  deepEqual(served.sort(), expected.split(' '));
});

test('a scrape during the start does not break later scrapes', async (t) => {
  const { app, startNode } = await createApp(t);
  match((await app.inject('/metrics')).body, /^kvorum_serving 0$/m);
  await startNode();
  match((await app.inject('/metrics')).body, /^kvorum_engine_state\{state="open"\} 1$/m);
});

test('a malformed cursor of a chunk is the fault of the client', async (t) => {
  const { app, startNode } = await createApp(t);
  await startNode();
  equal((await app.inject('/v1/keyspaces/0/chunks?from=AA')).statusCode, 400);
});

test('a client that closes its connection can send all of a batch that is refused', async (t) => {
  const { app, startNode } = await createApp(t);
  const origin = await app.listen({ host: '127.0.0.1', port: 0 });
  const postBatch = async (keyspace: string) => {
    const url = `${origin}/v1/keyspaces/${keyspace}/loads/1/batches`;
    const sent = request(url, { method: 'POST', agent: false }).end(Buffer.alloc(BATCH_BYTES_MAX));
    const [[response]] = await Promise.all([once(sent, 'response'), finished(sent)]);
    return response.resume().statusCode;
  };
  equal(await postBatch('0'), 503);
  await startNode();
  equal(await postBatch('missing'), 404);
});
