// Routes that report and change the topology: adding and removing nodes, and changing their share
// of the keys. Any node accepts these requests on behalf of the whole cluster.

import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import Type, { type Static } from 'typebox';
import { asAddress, asClusterId, asClusterUuid, asNodeId } from '../../base/ids.ts';
import {
  type ChangeIdea,
  type ChangeOutcome,
  type KeyspaceCopies,
  type MemberReport,
  type MovePreview,
  type Newcomer,
  type ScaleReport,
  STANDINGS,
  type StopAdvice,
  type TopologyReport,
} from '../../node/store.ts';
import {
  AS_IT_IS,
  ClusterUuidAnswer,
  type Described,
  MovesAnswer,
  problems,
} from './answer-schemas.ts';
import type { NodeView, RunningNode } from './node-view.ts';
import {
  badRequest,
  indeterminateChange,
  notReady,
  olderRelease,
  ProblemError,
} from './problem.ts';

const TAGS = ['members'];

const Member = {
  id: Type.String({ description: '40 hex digits.' }),
  name: Type.String({ minLength: 1, maxLength: 64 }),
  host: Type.String({ minLength: 1 }),
  rack: Type.String({ minLength: 1 }),
  dataCenter: Type.String({ minLength: 1 }),
  capacity: Type.Number({ exclusiveMinimum: 0, description: 'Its share of the keys.' }),
  clientAddress: Type.String(),
  httpAddress: Type.String(),
  peerAddress: Type.String(),
};

const TopologyAnswer = Type.Object({
  clusterId: Type.String(),
  clusterUuid: ClusterUuidAnswer,
  epoch: Type.Integer({ description: 'Number of the topology.' }),
  members: Type.Array(
    Type.Object({
      ...Member,
      state: Type.Enum([...STANDINGS]),
      slots: Type.Integer({ description: 'Of which it is the first replica.' }),
    } satisfies Described<MemberReport>),
  ),
  voters: Type.Array(Type.String(), { description: 'They decide the next topology.' }),
  moves: Type.Optional(MovesAnswer),
} satisfies Described<TopologyReport>);

const ScaleAnswer = Type.Object({
  nodes: Type.Integer({ description: 'That belong to the cluster and do not leave.' }),
  wanted: Type.Integer({ description: 'As many, unless it follows its traffic.' }),
  why: Type.Optional(Type.String({ description: 'Only the node that decides says it.' })),
  problem: Type.Optional(Type.String({ description: 'Why machines do not start or stop.' })),
} satisfies Described<ScaleReport>);

const StopAnswer = Type.Object({
  isSafe: Type.Boolean(),
  why: Type.Optional(Type.String({ description: 'Why it should go on.' })),
} satisfies Described<StopAdvice>);

const Copies = Type.Union([Type.Integer(), Type.Record(Type.String(), Type.Integer())]);

const JoinBody = Type.Object(
  {
    ...Member,
    clusterId: Type.Optional(
      Type.String({ description: 'To which its data directory belongs; missing if it is empty.' }),
    ),
    keyspaces: Type.Array(
      Type.Object({
        number: Type.Integer(),
        name: Type.String(),
        copies: Copies,
      } satisfies Described<KeyspaceCopies>),
      { description: 'As configured there: copies must stand on the same nodes.' },
    ),
    replace: Type.Optional(
      Type.String({
        description: 'The member whose slots it gets: it leaves, or is lost if it is down.',
      }),
    ),
  } satisfies Described<Omit<Newcomer, 'clusterUuid'>>,
  { additionalProperties: false },
);

/**
 * The cluster UUID is a query parameter because the previous release rejects unknown body fields.
 */
const JoinQuery = Type.Object({
  clusterUuid: Type.Optional(Type.String({ description: 'As its data directory records it.' })),
});

const JoinAnswer = Type.Object({
  clusterUuid: ClusterUuidAnswer,
  epoch: Type.Integer(),
  topology: Type.Record(Type.String(), Type.Unknown(), {
    description: 'By which the node starts, in the form that nodes exchange.',
  }),
});

const force = Type.Optional(
  Type.Boolean({ description: 'Confirms a change that gives up copies of keys.' }),
);

const StopQuery = Type.Object({
  dryRun: Type.Optional(Type.Boolean({ description: 'Only look, and reserve nothing.' })),
});

const LeaveQuery = Type.Object(
  {
    force,
    lost: Type.Optional(
      Type.Boolean({ description: 'It is dead for good: nobody waits for it any more.' }),
    ),
  },
  { additionalProperties: false },
);

const ChangeBody = Type.Object({ capacity: Member.capacity }, { additionalProperties: false });

const RecoveryQuery = Type.Object(
  {
    force,
    lost: Type.Optional(
      Type.String({ minLength: 1, description: 'Names of dead members: n1,n2.' }),
    ),
  },
  { additionalProperties: false },
);

const { name, host, rack, dataCenter, capacity } = Member;

const PlanBody = Type.Object(
  {
    add: Type.Optional(Type.Object({ name, host, rack, dataCenter })),
    remove: Type.Optional(Type.String({ description: 'Name of a node.' })),
    capacity: Type.Optional(
      Type.Record(Type.String(), capacity, { description: 'By the name of the node.' }),
    ),
  } satisfies Described<ChangeIdea>,
  { additionalProperties: false, minProperties: 1 },
);

const PlanAnswer = Type.Object({
  slots: Type.Integer({ description: 'That would move.' }),
  bytes: Type.Optional(Type.Integer({ description: 'Estimated by this node.' })),
  durationMs: Type.Optional(
    Type.Integer({ description: 'A rough estimate; missing if slots would wait.' }),
  ),
  slotsWaiting: Type.Integer({ description: 'That could not go on without nodes that are down.' }),
  waitsFor: Type.Array(Type.String(), { description: 'The names of these nodes.' }),
  warnings: Type.Array(Type.String(), { description: 'What would be wrong afterwards.' }),
  copyLoss: Type.Array(Type.String(), {
    description: 'Which copies would be given up. If there are any, the change needs force=true.',
  }),
} satisfies Described<MovePreview>);

const NameParams = Type.Object({ name: Type.String() });

type Named = { Params: Static<typeof NameParams> };

const UNKNOWN = 'The cluster has no such node.';

const FAILURES = {
  403: 'The user has no right to it, or a web page asked for it.',
  409:
    'The change gives up copies and was not confirmed, or a node runs a release whose nodes ' +
    'cannot join or leave. Nothing was changed.',
  504: 'Too few voters agreed in time: the change may still happen. It is safe to ask again.',
};

export function addMemberRoutes(app: FastifyInstance, view: NodeView): void {
  addTopology(app, view);
  addScale(app, view);
  addSafeToStop(app, view);
  app.register(async (api) => {
    takeJson(api);
    addJoin(api, view);
    addLeave(api, view);
    addCapacity(api, view);
    addPreview(api, view);
    addCancel(api, view);
    addRecovery(api, view);
  });
}

function addTopology(app: FastifyInstance, view: NodeView): void {
  const schema = {
    operationId: 'getTopology',
    summary: 'Who belongs to the cluster, and which slots are on their way',
    tags: TAGS,
    response: { 200: { description: 'As this node knows it.', ...TopologyAnswer }, ...problems() },
  };
  app.get('/v1/topology', { schema, config: { right: 'info' } }, async () =>
    runningIn(view).members.report(),
  );
}

function addScale(app: FastifyInstance, view: NodeView): void {
  const schema = {
    operationId: 'getScale',
    summary: 'How many nodes the cluster has and wants',
    tags: TAGS,
    response: { 200: { description: 'As this node knows it.', ...ScaleAnswer }, ...problems() },
  };
  app.get('/v1/scale', { schema }, async () => runningIn(view).scale);
}

function addSafeToStop(app: FastifyInstance, view: NodeView): void {
  const schema = {
    operationId: 'getSafeToStop',
    summary: 'Whether a node may stop for a while, as for an upgrade',
    description:
      'Keys are served without it, no copies are being rebuilt, and no slots move. After a yes ' +
      'the node counts as down for other such requests, until it restarts or for 60 seconds.',
    tags: TAGS,
    params: NameParams,
    querystring: StopQuery,
    response: {
      200: { description: 'As this node sees the cluster.', ...StopAnswer },
      ...problems({ 404: UNKNOWN }),
    },
  };
  type Route = Named & { Querystring: Static<typeof StopQuery> };
  app.get<Route>('/v1/members/:name/safe-to-stop', { schema }, async ({ params, query }) => {
    const { members } = memberIn(view, params.name);
    return query.dryRun ? members.adviceToStop(params.name) : members.reserveStop(params.name);
  });
}

function addJoin(app: FastifyInstance, view: NodeView): void {
  const schema = {
    operationId: 'joinCluster',
    summary: 'Make a node a member; kvorum start --join does it',
    tags: TAGS,
    body: JoinBody,
    querystring: JoinQuery,
    response: {
      200: { description: 'It is a member. Asked again, it still is.', ...JoinAnswer },
      ...problems(FAILURES),
    },
  };
  type Route = { Body: Static<typeof JoinBody>; Querystring: Static<typeof JoinQuery> };
  app.post<Route>('/v1/members', { schema, ...AS_IT_IS }, async ({ body, query }) => {
    if (view.stage() === 'suspended') throw new ProblemError(notReady('suspended'));
    const node = runningIn(view);
    const uuid = query.clusterUuid === undefined ? undefined : asClusterUuid(query.clusterUuid);
    const outcome = await node.members.join({ ...newcomerIn(body), clusterUuid: uuid });
    const topology = JSON.parse(decidedIn(outcome).toString());
    return { clusterUuid: node.cluster.status().clusterUuid, epoch: topology.epoch, topology };
  });
}

function addLeave(app: FastifyInstance, view: NodeView): void {
  const schema = {
    operationId: 'leaveCluster',
    summary: 'Let a node leave: its slots move to the others',
    tags: TAGS,
    params: NameParams,
    querystring: LeaveQuery,
    response: changeAnswers('It leaves, and is gone when its slots have moved.'),
  };
  type Route = Named & { Querystring: Static<typeof LeaveQuery> };
  app.delete<Route>('/v1/members/:name', { schema }, ({ params, query }, reply) => {
    const { members } = memberIn(view, params.name);
    const options = { isLost: query.lost === true, isConfirmed: query.force === true };
    return answerChange(view, reply, members.leave(params.name, options));
  });
}

function addCapacity(app: FastifyInstance, view: NodeView): void {
  const schema = {
    operationId: 'changeMember',
    summary: 'Give a node another share of the keys',
    tags: TAGS,
    params: NameParams,
    body: ChangeBody,
    response: changeAnswers('Slots move until it has that share.'),
  };
  type Route = Named & { Body: Static<typeof ChangeBody> };
  app.patch<Route>('/v1/members/:name', { schema }, ({ params, body }, reply) => {
    const { members } = memberIn(view, params.name);
    return answerChange(view, reply, members.setCapacity(params.name, body.capacity));
  });
}

function addPreview(app: FastifyInstance, view: NodeView): void {
  const schema = {
    operationId: 'previewPlan',
    summary: 'How much would move if a node joined, left or had another share',
    description: 'Nothing is changed. What the change itself would be refused for is refused here.',
    tags: TAGS,
    body: PlanBody,
    response: {
      200: { description: 'So much would move.', ...PlanAnswer },
      ...problems({ 403: FAILURES[403], 404: UNKNOWN }),
    },
  };
  app.post<{ Body: Static<typeof PlanBody> }>('/v1/plan', { schema }, async ({ body }) => {
    const named = [body.remove ?? [], Object.keys(body.capacity ?? {})].flat();
    for (const each of named) memberIn(view, each);
    return runningIn(view).members.preview(body);
  });
}

function addCancel(app: FastifyInstance, view: NodeView): void {
  const schema = {
    operationId: 'cancelPlan',
    summary: 'Bring the slots that move back to where they came from',
    description: 'Nodes that were to leave stay, and nodes that had no slots yet leave.',
    tags: TAGS,
    response: changeAnswers('They go back.'),
  };
  app.delete('/v1/plan', { schema }, (_, reply) => {
    return answerChange(view, reply, runningIn(view).members.cancelPlan());
  });
}

function addRecovery(app: FastifyInstance, view: NodeView): void {
  const schema = {
    operationId: 'recoverCluster',
    summary: 'Name new voters, because most are dead or have lost their disks',
    description:
      'Refused while enough of them can vote. If lost ones come back, nobody hears them.',
    tags: TAGS,
    querystring: RecoveryQuery,
    response: changeAnswers('The cluster has new voters, and the named members are lost.'),
  };
  type Route = { Querystring: Static<typeof RecoveryQuery> };
  app.post<Route>('/v1/recovery', { schema }, async ({ query }, reply) => {
    const names = query.lost?.split(',').map((name) => name.trim()) ?? [];
    for (const name of names) memberIn(view, name);
    await runningIn(view).members.recover(names, { isConfirmed: query.force === true });
    return reply.code(202).send(runningIn(view).members.report());
  });
}

function changeAnswers(description: string) {
  return { 202: { description, ...TopologyAnswer }, ...problems({ ...FAILURES, 404: UNKNOWN }) };
}

/** Parses the bodies of these routes as JSON, regardless of their Content-Type. */
function takeJson(app: FastifyInstance): void {
  app.removeAllContentTypeParsers();
  app.addContentTypeParser('*', { parseAs: 'string' }, async (_: FastifyRequest, body: string) => {
    try {
      return body === '' ? undefined : JSON.parse(body);
    } catch (error) {
      throw badRequest(`the body is no JSON: ${error}`, 'GET /v1/docs shows what it may have.');
    }
  });
}

/** Parses a join request. Throws BAD_OPTION for malformed addresses and ids. */
function newcomerIn(body: Static<typeof JoinBody>): Newcomer {
  return {
    ...body,
    id: asNodeId(body.id),
    clusterId: body.clusterId === undefined ? undefined : asClusterId(body.clusterId),
    clientAddress: asAddress(body.clientAddress),
    httpAddress: asAddress(body.httpAddress),
    peerAddress: asAddress(body.peerAddress),
  };
}

async function answerChange(
  view: NodeView,
  reply: FastifyReply,
  change: Promise<ChangeOutcome>,
): Promise<FastifyReply> {
  decidedIn(await change);
  return reply.code(202).send(runningIn(view).members.report());
}

/** Returns the topology that was decided; throws if there is none. */
function decidedIn(outcome: ChangeOutcome): Buffer {
  if (outcome.kind === 'decided') return outcome.topology;
  if (outcome.kind === 'unknown-to') throw new ProblemError(olderRelease(outcome.members));
  throw new ProblemError(indeterminateChange(outcome));
}

function memberIn(view: NodeView, name: string): RunningNode {
  const node = runningIn(view);
  if (node.members.isKnown(name)) return node;
  const message = `the cluster has no node "${name}"`;
  const fix = 'GET /v1/topology lists its members.';
  throw new ProblemError({ status: 404, code: 'NO_SUCH_MEMBER', message, fix });
}

function runningIn(view: NodeView): RunningNode {
  const node = view.running();
  if (node === undefined) throw new ProblemError(notReady(view.stage()));
  return node;
}
