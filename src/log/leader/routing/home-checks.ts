// What a node does in its own data center for the commands that it forwards to a far leader, in a
// keyspace with `local-quorum`. Each of the two steps saves the leader a long round trip:
//
//   home check ──► forward ──► the leader commits ──► result ──► wait for the local copies
//
// proposals/home-check.ts explains the check. The leader announces the commit together with
// the result, so the members here apply the entry while the result arrives.

import { KvorumError } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { MemberIndex, SlotKey } from '../../../dynamo/protocol/addressing.ts';
import type { CheckRequest } from '../../../dynamo/protocol/messages/log-messages.ts';
import type { Reply } from '../../../dynamo/protocol/messages/messages.ts';
import { isPage } from '../../../dynamo/protocol/page-keys.ts';
import { callPeer, type PeerResponse } from '../../../dynamo/protocol/peers.ts';
import { isMetBy, type QuorumRequirement } from '../../../dynamo/protocol/quorum-requirement.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import { requirementOfHomeCheck } from '../execution/check-requirement.ts';
import type { Group } from '../log/group.ts';
import { HomeCheck } from '../proposals/home-check.ts';
import type { Proposal } from '../proposals/proposal.ts';
import { NO_TERM } from '../proposals/term-check.ts';
import { KEY_BYTES_MAX } from '../write-set/batch-keys.ts';
import { nameOfKey } from '../write-set/batch-record.ts';

/** The commands leave after this time with what is checked, which a slow disk may leave short. */
const CHECK_MS_MAX = 250;
/** The leader checks the keys beyond this total length itself. */
const KEY_BYTES_TOTAL_MAX = 256 * 1024;

interface HomeCheckDependencies {
  readonly context: ReplicationContext;
  /** Responds as to another node. Throws or rejects with a KvorumError. */
  readonly respond: (request: CheckRequest) => MaybePromise<Reply>;
}

export class HomeChecks {
  readonly #dependencies: HomeCheckDependencies;
  /** The last check of each group. Messages leave in the order in which their checks began. */
  readonly #last = new WeakMap<Group, Promise<HomeCheck>>();

  constructor(dependencies: HomeCheckDependencies) {
    this.#dependencies = dependencies;
  }

  /** Returns undefined if the proposals go to the member without a home check. */
  run(
    group: Group,
    member: MemberIndex,
    proposals: readonly Proposal[],
  ): Promise<HomeCheck> | undefined {
    const { context } = this.#dependencies;
    const { view } = context;
    const home = view.dataCenterOf(view.self);
    if (view.dataCenterOf(member) === home || view.isMigrating) return undefined;
    // A node that relays commands knows neither their keys nor when they have arrived.
    if (proposals.some((each) => each.origin !== undefined || each.home !== home)) return undefined;
    const need = requirementOfHomeCheck({ context, group }, view.keyspace(group.id.keyspace), home);
    if (need === undefined) return undefined;
    const checking = Promise.all([this.#check(group, proposals, need), this.#last.get(group)]);
    const last = checking.then(([check]) => check);
    this.#last.set(group, last);
    return last;
  }

  async #check(group: Group, proposals: readonly Proposal[], need: QuorumRequirement) {
    const { clock, view } = this.#dependencies.context;
    const start = { epoch: view.epoch, beganMs: clock.monotonicMs() };
    const check = new HomeCheck(group.id.keyspace, start);
    let bytes = 0;
    for (const at of listCheckedKeys(proposals)) {
      if (check.find(nameOfKey(at.key)) !== undefined) continue;
      // A key is valid only until the outcome of its command, which may come during the check.
      check.addKey({ slot: at.slot, key: Buffer.from(at.key) });
      bytes += at.key.length;
      if (bytes >= KEY_BYTES_TOTAL_MAX) break;
    }
    if (check.size === 0) return check;
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = clock.after(CHECK_MS_MAX, resolve);
    const onResponse = () => isMetBy(need, check.members, view) && resolve();
    // The local copies come first, so that the other members send only what differs.
    if (group.isMember) await Promise.race([this.#ask(check, group, view.self), promise]);
    if (!isMetBy(need, check.members, view)) {
      const asking = group.liveOthersNearby().map((member) => this.#ask(check, group, member));
      await Promise.race([promise, Promise.all(asking.map((each) => each.then(onResponse)))]);
    }
    timer.cancel();
    check.close();
    return check;
  }

  #ask(check: HomeCheck, { id }: Group, member: MemberIndex): Promise<void> {
    const { peers, requestMs, view } = this.#dependencies.context;
    return check.ask(member, { kind: 'log-check', ...id, term: NO_TERM }, (request) => {
      if (member === view.self) return this.#respondLocally(request);
      return callPeer(peers, member, request, requestMs);
    });
  }

  async #respondLocally(request: CheckRequest): Promise<PeerResponse> {
    try {
      return await this.#dependencies.respond(request);
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      return { kind: 'lost', wasSent: false };
    }
  }
}

/** Yields the keys that the proposals declare. Only the log writes pages, so they are left out. */
export function* listCheckedKeys(proposals: readonly Proposal[]): Generator<SlotKey> {
  for (const proposal of proposals) {
    // A large transaction does not rely on a home check.
    if (proposal.isDone || proposal.isLarge) continue;
    for (const at of listDeclaredKeys(proposal)) {
      if (at.key.length <= KEY_BYTES_MAX && !isPage(at)) yield at;
    }
  }
}

function listDeclaredKeys({ command, request }: Proposal): readonly SlotKey[] {
  switch (command.kind) {
    case 'get':
      return [command];
    case 'write':
      return [{ slot: command.slot, key: command.request.key }];
    case 'transaction': {
      const keys = command.wait?.keys.map(({ key }) => key) ?? request.listKeys?.() ?? [];
      return Array.from(keys, (key) => ({ slot: slotOf(key), key }));
    }
    case 'commit':
      return command.request.kind === 'lock' ? command.request.keys : [];
    default:
      return [];
  }
}
