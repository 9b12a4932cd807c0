// Routes that report and change the topology: adding and removing nodes, and changing their share
// of the keys. Any node accepts these requests on behalf of the whole cluster.

import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import Type, { type Static } from 'typebox';
import { asAddress, asClusterId, asClusterUuid, asNodeId } from '../../base/ids.ts';
import {
  type ChangeOutcome,
  type JoiningNode,
  type KeyspaceCopies,
  type MemberReport,
  type MovePreview,
  type ProposedChange,
  type ScaleReport,
  STANDINGS,
  type StopAdvice,
  type TopologyReport,
} from '../../node/store.ts';
import type { NodeView, RunningNode } from './node-view.ts';
import { badRequest, indeterminateChange, notReady, ProblemError } from './problem.ts';
import {
  ClusterUuidResponse,
  type Described,
  MovesResponse,
  PartitionsResponse,
  problems,
  SERIALIZE_UNCHANGED,
} from './response-schemas.ts';

const TAGS = ['members'];

const Member = {
  id: Type.String({ description: '40 hex digits.' }),
  name: Type.String({ minLength: 1, maxLength: 64 }),
  host: Type.String({ minLength: 1 }),
  rack: Type.String({ minLength: 1 }),
  dataCenter: Type.String({ minLength: 1 }),
  capacity: Type.Number({ exclusiveMinimum: 0, description: 'Relative share of the keys.' }),
  clientAddress: Type.String(),
  httpAddress: Type.String(),
  peerAddress: Type.String(),
};

const TopologyResponse = Type.Object({
  clusterId: Type.String(),
  clusterUuid: ClusterUuidResponse,
  epoch: Type.Integer({ description: 'Version number of the topology.' }),
  members: Type.Array(
    Type.Object({
      ...Member,
      state: Type.Enum([...STANDINGS]),
      slots: Type.Integer({
        description: 'Number of slots for which the node is the first replica.',
      }),
    } satisfies Described<MemberReport>),
  ),
  voters: Type.Array(Type.String(), { description: 'The members that decide the next topology.' }),
  moves: Type.Optional(MovesResponse),
  partitions: PartitionsResponse,
} satisfies Described<TopologyReport>);

const ScaleResponse = Type.Object({
  nodes: Type.Integer({ description: 'Number of members that are not leaving.' }),
  wanted: Type.Integer({
    description: 'Target number of nodes; equals `nodes` without autoscaling.',
  }),
  why: Type.Optional(
    Type.String({ description: 'Reason for the target; only from the deciding node.' }),
  ),
  problem: Type.Optional(
    Type.String({ description: 'Why machines are failing to start or stop.' }),
  ),
} satisfies Described<ScaleReport>);

const StopResponse = Type.Object({
  isSafe: Type.Boolean(),
  why: Type.Optional(Type.String({ description: 'Why the node should keep running.' })),
} satisfies Described<StopAdvice>);

const Copies = Type.Union([Type.Integer(), Type.Record(Type.String(), Type.Integer())]);

const JoinBody = Type.Object(
  {
    ...Member,
    clusterId: Type.Optional(
      Type.String({
        description: 'The cluster that the data directory belongs to; absent if it is empty.',
      }),
    ),
    keyspaces: Type.Array(
      Type.Object({
        number: Type.Integer(),
        name: Type.String(),
        copies: Copies,
      } satisfies Described<KeyspaceCopies>),
      {
        description: 'As configured on the joining node; replica placement must match the cluster.',
      },
    ),
    replace: Type.Optional(
      Type.String({
        description: 'The member to replace. It leaves, or is declared lost if it is down.',
      }),
    ),
  } satisfies Described<Omit<JoiningNode, 'clusterUuid'>>,
  { additionalProperties: false },
);

/**
 * The cluster UUID is a query parameter because the previous release rejects unknown body fields.
 */
const JoinQuery = Type.Object({
  clusterUuid: Type.Optional(Type.String({ description: 'As recorded in the data directory.' })),
});

const JoinResponse = Type.Object({
  clusterUuid: ClusterUuidResponse,
  epoch: Type.Integer(),
  topology: Type.Record(Type.String(), Type.Unknown(), {
    description: 'The topology with which the node starts, in the format that nodes exchange.',
  }),
});

const force = Type.Optional(
  Type.Boolean({ description: 'Confirms a change that discards replicas of keys.' }),
);

const StopQuery = Type.Object({
  dryRun: Type.Optional(Type.Boolean({ description: 'Check only; do not reserve the stop.' })),
});

const LeaveQuery = Type.Object(
  {
    force,
    lost: Type.Optional(
      Type.Boolean({ description: 'The node is permanently dead; stop waiting for it.' }),
    ),
  },
  { additionalProperties: false },
);

const ChangeBody = Type.Object({ capacity: Member.capacity }, { additionalProperties: false });

const PartitionBody = Type.Object(
  {
    partition: Type.Enum(['none', 'slots'], {
      description: '`none` gathers all keys on the same N nodes; `slots` spreads them.',
    }),
  },
  { additionalProperties: false },
);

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
      Type.Record(Type.String(), capacity, { description: 'New capacities, by node name.' }),
    ),
    gather: Type.Optional(Type.String({ description: 'A keyspace to make unpartitioned.' })),
    spread: Type.Optional(Type.String({ description: 'A keyspace to make partitioned.' })),
  } satisfies Described<ProposedChange>,
  { additionalProperties: false, minProperties: 1 },
);

const PlanResponse = Type.Object({
  slots: Type.Integer({ description: 'Number of slots that would migrate.' }),
  bytes: Type.Optional(
    Type.Integer({ description: 'Bytes to transfer, as estimated by this node.' }),
  ),
  durationMs: Type.Optional(
    Type.Integer({ description: 'A rough estimate; absent if slots would be blocked.' }),
  ),
  slotsWaiting: Type.Integer({
    description: 'Slots that would be blocked by nodes that are down.',
  }),
  waitsFor: Type.Array(Type.String(), {
    description: 'Names of the nodes that would block the migration.',
  }),
  warnings: Type.Array(Type.String(), { description: 'Problems that the change would cause.' }),
  copyLoss: Type.Array(Type.String(), {
    description: 'Replicas that would be discarded. If there are any, the change needs force=true.',
  }),
  partitions: PartitionsResponse,
} satisfies Described<MovePreview>);

const NameParams = Type.Object({ name: Type.String() });

type Named = { Params: Static<typeof NameParams> };

const UNKNOWN = 'The cluster has no such node.';

const FAILURES = {
  403: 'The user does not have permission, or the request came from a web page.',
  409:
    'The change discards replicas and was not confirmed, or a node runs a release that does ' +
    'not support membership changes. Nothing was changed.',
  504:
    'Too few voters agreed in time; the change may still take effect. The request is safe ' +
    'to retry.',
};

export function addMemberRoutes(app: FastifyInstance, view: NodeView): void {
  addTopology(app, view);
  addScale(app, view);
  addSafeToStop(app, view);
  app.register(async (api) => {
    acceptJson(api);
    addJoin(api, view);
    addLeave(api, view);
    addCapacity(api, view);
    addPartition(api, view);
    addPreview(api, view);
    addCancel(api, view);
    addRecovery(api, view);
  });
}

function addTopology(app: FastifyInstance, view: NodeView): void {
  const schema = {
    operationId: 'getTopology',
    summary: 'Get the cluster members and the progress of slot migration',
    tags: TAGS,
    response: {
      200: { description: 'The topology as this node knows it.', ...TopologyResponse },
      ...problems(),
    },
  };
  app.get('/v1/topology', { schema, config: { right: 'info' } }, async () =>
    requireRunningNode(view).members.report(),
  );
}

function addScale(app: FastifyInstance, view: NodeView): void {
  const schema = {
    operationId: 'getScale',
    summary: 'Get the current and target number of nodes',
    tags: TAGS,
    response: {
      200: { description: 'The node counts as this node knows them.', ...ScaleResponse },
      ...problems(),
    },
  };
  app.get('/v1/scale', { schema }, async () => requireRunningNode(view).scale);
}

function addSafeToStop(app: FastifyInstance, view: NodeView): void {
  const schema = {
    operationId: 'getSafeToStop',
    summary: 'Check whether a node can be stopped temporarily, for example for an upgrade',
    description:
      'It is safe if all keys are served without the node, no replicas are being rebuilt, and ' +
      'no slots are migrating. After a positive response, the node counts as down for other ' +
      'such requests until it restarts or for 60 seconds.',
    tags: TAGS,
    params: NameParams,
    querystring: StopQuery,
    response: {
      200: {
        description: 'The verdict, based on how this node sees the cluster.',
        ...StopResponse,
      },
      ...problems({ 404: UNKNOWN }),
    },
  };
  type Route = Named & { Querystring: Static<typeof StopQuery> };
  app.get<Route>('/v1/members/:name/safe-to-stop', { schema }, async ({ params, query }) => {
    const { members } = requireMember(view, params.name);
    return query.dryRun ? members.adviceToStop(params.name) : members.reserveStop(params.name);
  });
}

function addJoin(app: FastifyInstance, view: NodeView): void {
  const schema = {
    operationId: 'joinCluster',
    summary: 'Add a node to the cluster; used by kvorum start --join',
    tags: TAGS,
    body: JoinBody,
    querystring: JoinQuery,
    response: {
      200: { description: 'The node is a member. The request is idempotent.', ...JoinResponse },
      ...problems(FAILURES),
    },
  };
  type Route = { Body: Static<typeof JoinBody>; Querystring: Static<typeof JoinQuery> };
  app.post<Route>('/v1/members', { schema, ...SERIALIZE_UNCHANGED }, async ({ body, query }) => {
    if (view.stage() === 'suspended') throw new ProblemError(notReady('suspended'));
    const node = requireRunningNode(view);
    const uuid = query.clusterUuid === undefined ? undefined : asClusterUuid(query.clusterUuid);
    const outcome = await node.members.join({ ...parseJoinRequest(body), clusterUuid: uuid });
    const topology = JSON.parse(requireDecidedTopology(outcome).toString());
    return { clusterUuid: node.cluster.status().clusterUuid, epoch: topology.epoch, topology };
  });
}

function addLeave(app: FastifyInstance, view: NodeView): void {
  const schema = {
    operationId: 'leaveCluster',
    summary: 'Remove a node; its slots migrate to the other nodes',
    tags: TAGS,
    params: NameParams,
    querystring: LeaveQuery,
    response: changeResponses('The node is leaving, and is removed once its slots have migrated.'),
  };
  type Route = Named & { Querystring: Static<typeof LeaveQuery> };
  app.delete<Route>('/v1/members/:name', { schema }, ({ params, query }, reply) => {
    const { members } = requireMember(view, params.name);
    const options = { isLost: query.lost === true, isConfirmed: query.force === true };
    return respondToChange(view, reply, members.leave(params.name, options));
  });
}

function addCapacity(app: FastifyInstance, view: NodeView): void {
  const schema = {
    operationId: 'changeMember',
    summary: 'Change the capacity of a node (its share of the keys)',
    tags: TAGS,
    params: NameParams,
    body: ChangeBody,
    response: changeResponses('Slots migrate until the node has its new share.'),
  };
  type Route = Named & { Body: Static<typeof ChangeBody> };
  app.patch<Route>('/v1/members/:name', { schema }, ({ params, body }, reply) => {
    const { members } = requireMember(view, params.name);
    return respondToChange(view, reply, members.setCapacity(params.name, body.capacity));
  });
}

function addPartition(app: FastifyInstance, view: NodeView): void {
  const description = 'The mode is chosen, and slots migrate if they have to.';
  const schema = {
    operationId: 'setPartition',
    summary: 'Gather a keyspace on the same N nodes, or spread it over all nodes',
    description: 'Transactions and scripts can span slots only in a gathered keyspace.',
    tags: TAGS,
    params: Type.Object({ keyspace: Type.String({ description: 'Name or number.' }) }),
    body: PartitionBody,
    response: {
      ...changeResponses(description),
      ...problems({ ...FAILURES, 404: 'There is no such keyspace.' }),
    },
  };
  type Route = { Params: { keyspace: string }; Body: Static<typeof PartitionBody> };
  app.put<Route>('/v1/keyspaces/:keyspace/partition', { schema }, ({ params, body }, reply) => {
    const { members } = requireRunningNode(view);
    return respondToChange(view, reply, members.setPartition(params.keyspace, body.partition));
  });
}

function addPreview(app: FastifyInstance, view: NodeView): void {
  const schema = {
    operationId: 'previewPlan',
    summary: 'Preview the migration that a change of nodes, capacities or partitioning would cause',
    description:
      'Nothing is changed. The preview is rejected for the same reasons as the ' + 'change itself.',
    tags: TAGS,
    body: PlanBody,
    response: {
      200: { description: 'The estimated migration.', ...PlanResponse },
      ...problems({ 403: FAILURES[403], 404: UNKNOWN }),
    },
  };
  app.post<{ Body: Static<typeof PlanBody> }>('/v1/plan', { schema }, async ({ body }) => {
    const named = [body.remove ?? [], Object.keys(body.capacity ?? {})].flat();
    for (const each of named) requireMember(view, each);
    return requireRunningNode(view).members.preview(body);
  });
}

function addCancel(app: FastifyInstance, view: NodeView): void {
  const schema = {
    operationId: 'cancelPlan',
    summary: 'Cancel the migration and return the slots to their previous owners',
    description: 'Leaving nodes stay, and joining nodes that had no slots yet leave.',
    tags: TAGS,
    response: changeResponses('The slots are migrating back.'),
  };
  app.delete('/v1/plan', { schema }, (_, reply) => {
    return respondToChange(view, reply, requireRunningNode(view).members.cancelPlan());
  });
}

function addRecovery(app: FastifyInstance, view: NodeView): void {
  const schema = {
    operationId: 'recoverCluster',
    summary: 'Appoint new voters after a majority has died or lost its disks',
    description:
      'Rejected while enough voters can still vote. Lost voters are ignored if they return.',
    tags: TAGS,
    querystring: RecoveryQuery,
    response: changeResponses('The cluster has new voters, and the named members are lost.'),
  };
  type Route = { Querystring: Static<typeof RecoveryQuery> };
  app.post<Route>('/v1/recovery', { schema }, async ({ query }, reply) => {
    const names = query.lost?.split(',').map((name) => name.trim()) ?? [];
    for (const name of names) requireMember(view, name);
    await requireRunningNode(view).members.recover(names, { isConfirmed: query.force === true });
    return reply.code(202).send(requireRunningNode(view).members.report());
  });
}

function changeResponses(description: string) {
  return { 202: { description, ...TopologyResponse }, ...problems({ ...FAILURES, 404: UNKNOWN }) };
}

/** Parses the bodies of these routes as JSON, regardless of their Content-Type. */
export function acceptJson(app: FastifyInstance): void {
  app.removeAllContentTypeParsers();
  app.addContentTypeParser('*', { parseAs: 'string' }, async (_: FastifyRequest, body: string) => {
    try {
      return body === '' ? undefined : JSON.parse(body);
    } catch (error) {
      throw badRequest(
        `the body is not valid JSON: ${error}`,
        'See GET /v1/docs for the expected body.',
      );
    }
  });
}

/** Parses a join request. Throws BAD_OPTION for malformed addresses and ids. */
function parseJoinRequest(body: Static<typeof JoinBody>): JoiningNode {
  return {
    ...body,
    id: asNodeId(body.id),
    clusterId: body.clusterId === undefined ? undefined : asClusterId(body.clusterId),
    clientAddress: asAddress(body.clientAddress),
    httpAddress: asAddress(body.httpAddress),
    peerAddress: asAddress(body.peerAddress),
  };
}

async function respondToChange(
  view: NodeView,
  reply: FastifyReply,
  change: Promise<ChangeOutcome>,
): Promise<FastifyReply> {
  requireDecidedTopology(await change);
  return reply.code(202).send(requireRunningNode(view).members.report());
}

/** Returns the topology that was decided; throws if there is none. */
function requireDecidedTopology(outcome: ChangeOutcome): Buffer {
  if (outcome.kind === 'decided') return outcome.topology;
  throw new ProblemError(indeterminateChange(outcome));
}

function requireMember(view: NodeView, name: string): RunningNode {
  const node = requireRunningNode(view);
  if (node.members.isKnown(name)) return node;
  const message = `the cluster has no node "${name}"`;
  const fix = 'GET /v1/topology lists its members.';
  throw new ProblemError({ status: 404, code: 'NO_SUCH_MEMBER', message, fix });
}

export function requireRunningNode(view: NodeView): RunningNode {
  const node = view.running();
  if (node === undefined) throw new ProblemError(notReady(view.stage()));
  return node;
}
