// Routes that report and change the topology: adding and removing nodes, and changing their share
// of the keys. Any node accepts these requests on behalf of the whole cluster.

import Type from 'typebox';
import { asAddress, asClusterId, asClusterUuid, asNodeId } from '../../../base/ids.ts';
import type {
  ChangeOutcome,
  Confirmation,
  JoiningNode,
} from '../../../cluster/node/control/members/member-changes.ts';
import {
  ChangeBody,
  JoinBody,
  JoinDiskQuery,
  JoinResponse,
  LossResponse,
  PartitionBody,
  PlanBody,
  PlanResponse,
  StopResponse,
  TopologyResponse,
} from '../../api/members.ts';
import { boolean, exactObject, integer, type Json, optional, text } from '../../api/schema.ts';
import { ScaleResponse } from '../../api/status.ts';
import type { RunningNode } from '../node-view.ts';
import { notReady, Problem, requireDecided } from '../problem.ts';
import { NO_KEYSPACE, route } from '../route.ts';

const NameParams = Type.Object({ name: text() });
const force = optional(
  boolean('Confirms a change that discards replicas, or that lacks disk space.'),
);
const discard = optional(
  Type.String({
    minLength: 1,
    description: 'Keyspaces that lose all their keys with a data center, and stay empty: a,b.',
  }),
);
const ForceQuery = Type.Object({ force });

const NO_MEMBER = { 404: 'The cluster has no such node.' };
const FAILURES = {
  403: 'The user does not have permission, or the request came from a web page.',
  409: 'The change discards replicas or lacks room, and was not confirmed. Nothing was changed.',
  504:
    'Too few voters agreed in time; the change may still take effect. The request is safe ' +
    'to retry.',
};
/** What the routes that start a migration have in common. */
const MIGRATES = { status: 202, problems: { ...FAILURES, ...NO_MEMBER } };

export const MEMBER_ROUTES = [
  route('GET /v1/topology', {
    id: 'getTopology',
    summary: 'Get the cluster members and the progress of slot migration',
    right: 'info',
    returns: ['The topology as this node knows it.', TopologyResponse],
    async run({ node }) {
      await node.members.surveyProgress();
      return node.members.report();
    },
  }),
  route('GET /v1/scale', {
    id: 'getScale',
    summary: 'Get the current and target number of nodes',
    returns: ['The node counts as this node knows them.', ScaleResponse],
    run: ({ node }) => node.scale,
  }),
  route('GET /v1/members/:name/safe-to-stop', {
    id: 'getSafeToStop',
    summary: 'Check whether a node can be stopped temporarily, for example for an upgrade',
    description:
      'It is safe if all keys are served without the node, no replicas are being rebuilt, and ' +
      'no slots are migrating. After a positive response, the node counts as down for other ' +
      'such requests until it restarts or for 60 seconds.',
    params: NameParams,
    query: Type.Object({ dryRun: optional(boolean('Check only; do not reserve the stop.')) }),
    returns: ['The verdict, based on how this node sees the cluster.', StopResponse],
    problems: NO_MEMBER,
    run({ node, params: { name }, query }) {
      requireMembers(node, [name]);
      return query.dryRun ? node.members.adviceToStop(name) : node.members.reserveStop(name);
    },
  }),
  route('POST /v1/members', {
    id: 'joinCluster',
    summary: 'Add a node to the cluster; used by kvorum start --join',
    // These are query parameters because earlier releases reject unknown body fields.
    query: Type.Object({
      clusterUuid: optional(text('As recorded in the data directory.')),
      release: optional(integer('The release of the node: 8 stands for 0.8.0.')),
      inNewPod: optional(boolean('Add the node even if it has left with this data directory.')),
      probe: optional(boolean('Add the node only if it responds at its peer address.')),
      ...JoinDiskQuery,
    }),
    body: JoinBody,
    returns: ['The node is a member. The request is idempotent.', JoinResponse],
    problems: FAILURES,
    isVerbatim: true,
    async run({ view, node, body, query }) {
      if (view.stage() === 'suspended') throw notReady('suspended');
      const uuid = query.clusterUuid === undefined ? undefined : asClusterUuid(query.clusterUuid);
      const request = {
        ...parseJoinRequest(body),
        clusterUuid: uuid,
        release: query.release,
        inNewPod: query.inNewPod,
        storage: parseStorage(query),
      };
      await view.checkJoiningNode?.(request, query.probe === true);
      const outcome = await node.members.join(request);
      const topology = JSON.parse(requireDecided(outcome).toString());
      return { clusterUuid: node.cluster.status().clusterUuid, epoch: topology.epoch, topology };
    },
  }),
  route('DELETE /v1/members/:name', {
    id: 'leaveCluster',
    summary: 'Remove a node; its slots migrate to the other nodes',
    params: NameParams,
    query: exactObject({
      force,
      lost: optional(boolean('The node is permanently dead; stop waiting for it.')),
    }),
    returns: [
      'The node is leaving, and is removed once its slots have migrated.',
      TopologyResponse,
    ],
    ...MIGRATES,
    run({ node, params, query }) {
      requireMembers(node, [params.name]);
      const options = { isLost: query.lost === true, ...confirm(query) };
      return reportChange(node, node.members.leave(params.name, options));
    },
  }),
  route('PATCH /v1/members/:name', {
    id: 'changeMember',
    summary: 'Change the capacity of a node (its share of the keys)',
    params: NameParams,
    query: ForceQuery,
    body: ChangeBody,
    returns: ['Slots migrate until the node has its new share.', TopologyResponse],
    ...MIGRATES,
    run({ node, params: { name }, query, body }) {
      requireMembers(node, [name]);
      return reportChange(node, node.members.setCapacity(name, body.capacity, confirm(query)));
    },
  }),
  route('PUT /v1/keyspaces/:keyspace/partition', {
    id: 'setPartition',
    summary: 'Gather a keyspace on the same N nodes, or spread it over all nodes',
    description: 'The cluster does not revise this choice.',
    params: Type.Object({ keyspace: text('Name or number.') }),
    query: ForceQuery,
    body: PartitionBody,
    status: 202,
    returns: ['The mode is chosen, and slots migrate if they have to.', TopologyResponse],
    problems: FAILURES,
    run: ({ node, params, query, body }) =>
      reportChange(
        node,
        node.members.setPartition(params.keyspace, body.partition, confirm(query)),
      ),
  }),
  route('POST /v1/upgrade/finish', {
    id: 'finishUpgrade',
    summary: 'Finish an upgrade that --hold-upgrade holds open',
    description:
      'Afterwards no node can go back to the previous release. The request is idempotent.',
    returns: ['The cluster has the release of this node.', TopologyResponse],
    problems: { ...FAILURES, 409: 'A node is down, or not upgraded. Nothing was changed.' },
    run: ({ node }) => reportChange(node, node.members.finishUpgrade()),
  }),
  route('POST /v1/copysets', {
    id: 'placeInCopysets',
    summary: 'Migrate the slots so that they form few replica groups',
    description: 'Requests cost less afterwards, but data may have to move.',
    query: ForceQuery,
    returns: ['Slots migrate, unless that would not reduce the groups.', TopologyResponse],
    ...MIGRATES,
    run: ({ node, query }) => reportChange(node, node.members.placeInCopysets(confirm(query))),
  }),
  route('POST /v1/plan', {
    id: 'previewPlan',
    summary: 'Preview the migration that a change of nodes, capacities or partitioning would cause',
    description:
      'Nothing is changed. The preview is rejected for the same reasons as the change itself.',
    body: PlanBody,
    returns: ['The estimated migration.', PlanResponse],
    problems: { 403: FAILURES[403], ...NO_MEMBER },
    run({ node, body }) {
      requireMembers(node, [body.remove ?? [], Object.keys(body.capacity ?? {})].flat());
      return node.members.preview(body);
    },
  }),
  route('DELETE /v1/plan', {
    id: 'cancelPlan',
    summary: 'Cancel the migration and return the slots to their previous owners',
    description: 'Leaving nodes stay, and joining nodes that had no slots yet leave.',
    returns: ['The slots are migrating back.', TopologyResponse],
    ...MIGRATES,
    run: ({ node }) => reportChange(node, node.members.cancelPlan()),
  }),
  route('POST /v1/recovery', {
    id: 'recoverCluster',
    summary: 'Appoint new voters after a majority has died or lost its disks',
    description:
      'Rejected while enough voters can still vote, unless a whole data center is lost. Lost ' +
      'voters are ignored if they return.',
    query: exactObject({
      force,
      lost: optional(Type.String({ minLength: 1, description: 'Names of dead members: n1,n2.' })),
      stopped: optional(
        Type.String({ minLength: 1, description: 'Names of stopped members that will return.' }),
      ),
      discard,
    }),
    returns: ['The cluster has new voters, and the named members are lost.', TopologyResponse],
    ...MIGRATES,
    async run({ node, query, view }) {
      // A node that is not admitted hears no member, so it would take them all for dead.
      if (view.stage() === 'suspended') throw notReady('suspended');
      const names = splitNames(query.lost);
      const stopped = splitNames(query.stopped);
      requireMembers(node, [...names, ...stopped]);
      const confirmation = { ...confirm(query), discard: splitNames(query.discard), stopped };
      return await reportChange(node, node.members.recover(names, confirmation));
    },
  }),
  route('POST /v1/lost-data-centers', {
    id: 'giveUpDataCenters',
    summary: 'Give up data centers that are lost for good',
    description:
      'Their nodes are declared lost, and all keyspaces drop their copies there. New voters are ' +
      'appointed if too few are left. Rejected while one of their nodes is alive.',
    query: exactObject({
      names: Type.String({ minLength: 1, description: 'Names of data centers: east,north.' }),
      discard,
      force: optional(boolean('Confirms the loss.')),
      dryRun: optional(boolean('Only report what may be lost.')),
    }),
    returns: ['What may be lost. The request is idempotent.', LossResponse],
    status: 202,
    problems: { ...FAILURES, ...NO_KEYSPACE },
    async run({ node, query, view }) {
      if (view.stage() === 'suspended') throw notReady('suspended');
      const { outcome, ...report } = await node.members.giveUpDataCenters(splitNames(query.names), {
        ...confirm(query),
        discard: splitNames(query.discard),
        isDryRun: query.dryRun === true,
      });
      if (outcome !== undefined) requireDecided(outcome);
      return report;
    },
  }),
];

/** Parses a join request. Throws BAD_OPTION for malformed addresses and ids. */
function parseJoinRequest(body: JoinBody): JoiningNode {
  return {
    ...body,
    id: asNodeId(body.id),
    clusterId: body.clusterId === undefined ? undefined : asClusterId(body.clusterId),
    clientAddress: asAddress(body.clientAddress),
    httpAddress: asAddress(body.httpAddress),
    peerAddress: asAddress(body.peerAddress),
  };
}

function parseStorage(query: Json<Type.TObject<typeof JoinDiskQuery>>): JoiningNode['storage'] {
  const { diskId: id, totalBytes, freeBytes, reservedBytes = 0, processes = 1 } = query;
  if (id === undefined || totalBytes === undefined || freeBytes === undefined) return undefined;
  return {
    disk: { id, totalBytes, freeBytes, reservedBytes, liveBytes: 0, deadBytes: 0 },
    processes,
  };
}

function splitNames(list: string | undefined): string[] {
  return list?.split(',').map((name) => name.trim()) ?? [];
}

function confirm(query: Json<typeof ForceQuery>): Confirmation {
  return { isConfirmed: query.force === true };
}

/** Returns the topology once the change is decided. */
async function reportChange({ members }: RunningNode, change: Promise<ChangeOutcome>) {
  requireDecided(await change);
  return members.report();
}

function requireMembers({ members }: RunningNode, names: readonly string[]): void {
  const unknown = names.find((name) => !members.isKnown(name));
  if (unknown === undefined) return;
  const message = `the cluster has no node "${unknown}"`;
  const fix = 'GET /v1/topology lists its members.';
  throw new Problem({ status: 404, code: 'NO_SUCH_MEMBER', message, fix });
}
