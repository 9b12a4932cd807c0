// Answers the nodes of other data centers that offer hints for members of this one (link-hints.ts).
// If this node has the offered version, it takes over the hints, and the copy need not cross the
// link. That is the case if only a neighbour was down, if a write arrived although it timed out, or
// if another node has delivered the key. If a read could ask only targets, they get the copy before
// the response, because the sender then counts the write as readable (data-centers/read-lag.ts).
//
// All coordinators of a key have hints for it, and offer them at about the same time. So only the
// first is asked for its copy, and the others repeat their offers.

import { ByteReader } from '../../../base/bytes.ts';
import { crc32 } from '../../../base/checksum.ts';
import { fanOut } from '../../../base/fan-out.ts';
import { logIfBug } from '../../../base/host/host.ts';
import { PacedWindow } from '../../admission/paced-window.ts';
import { readVersion } from '../../causality/object-format.ts';
import { mergeObjects, type ObjectVersion } from '../../causality/siblings.ts';
import { descends, type VersionVector } from '../../causality/version-vector.ts';
import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import type {
  CatchUpReply,
  HintOffer,
  HintVerdict,
} from '../../protocol/messages/catch-up-messages.ts';
import { findLocalRead } from '../../protocol/quorum-requirement.ts';
import { readVersionBytes } from '../fast-path/reads/read-responder.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { CopySender } from './copy-sender.ts';

const READ_CONCURRENCY = 16;
/** A copy that has not arrived after this time is requested from the next node that offers it. */
const EXPECTED_MS = 30_000;
/** At least this many expected copies are remembered: the full windows of four senders. */
const EXPECTED_COPIES_MIN = 16_384;

interface ExpectedCopy {
  readonly sender: MemberIndex;
  readonly context: VersionVector;
  readonly untilMs: number;
}

export class HintOffers {
  readonly #context: ReplicationContext;
  readonly #sender: CopySender;
  /**
   * Two generations of expected copies, by a hash of their keys. A collision only defers an offer.
   * When the later map is full, it replaces the earlier map.
   */
  #later = new Map<number, ExpectedCopy>();
  #earlier = new Map<number, ExpectedCopy>();

  constructor(context: ReplicationContext) {
    this.#context = context;
    this.#sender = new CopySender(context, new PacedWindow());
  }

  /** Rejects if the hints cannot become durable. */
  async respond(offer: HintOffer, sender: MemberIndex): Promise<CatchUpReply> {
    const { budget, engine, log, replica, view } = this.#context;
    const { keyspace } = offer;
    const targets = offer.targets.filter((target) => target !== view.nodeNumber(view.self));
    const read = findLocalRead(view.keyspace(keyspace), view.dataCenterOf(view.self));
    const isUnreadable = read !== undefined && targets.length >= read.asked;
    const recipients = new Set(isUnreadable ? targets : []);
    const verdicts = await fanOut(offer.hints, READ_CONCURRENCY, async ({ slot, key, version }) => {
      const at = { keyspace, slot, key };
      await budget.turn('repair');
      const verdict = await this.#judge(at, version, sender).catch((error): HintVerdict => {
        // The targets may be able to store a key that is unreadable here.
        logIfBug(log, 'read of a copy failed', error);
        return 'wanted';
      });
      if (verdict !== 'taken') return verdict;
      const served = await this.#passOn(at, recipients);
      for (const target of targets) {
        if (!served.includes(target)) await replica.hinted.addHints(target, [at]);
      }
      return verdict;
    });
    if (verdicts.includes('taken')) await engine.whenDurable(engine.lastSequence());
    return { kind: 'hint-verdicts', verdicts };
  }

  /** Sends the local copy, and returns the nodes that have stored it. The others leave the set. */
  async #passOn(at: KeyAt, recipients: Set<number>): Promise<number[]> {
    if (recipients.size === 0) return [];
    const { replica, view } = this.#context;
    const object = await replica.tentative.settle(at, replica.read(view.keyspace(at.keyspace), at));
    if (object === undefined) return [];
    const served: number[] = [];
    const sending = [...recipients].map(async (node) => {
      const member = view.memberNumbered(node);
      const isAlive = member !== undefined && view.isAlive(member);
      const response = isAlive ? await this.#sender.send(member, at, object) : undefined;
      if (response?.kind === 'stored') served.push(node);
      else recipients.delete(node);
    });
    await Promise.all(sending);
    return served;
  }

  async #judge(at: KeyAt, offered: ObjectVersion, sender: MemberIndex): Promise<HintVerdict> {
    const { clock, replica, view } = this.#context;
    const found = await readVersionBytes(this.#context, at);
    // The two nodes have different topologies, and this node may drop its copy.
    if (!view.replicas(view.keyspace(at.keyspace), at.slot).includes(view.self)) return 'deferred';
    const own = found ? readVersion(new ByteReader(found)) : replica.objectOf(at, undefined);
    if (mergeObjects(own, offered) === own) return 'taken';
    const hash = crc32(at.key) + 2 ** 32 * at.keyspace;
    const expected = this.#later.get(hash) ?? this.#earlier.get(hash);
    const nowMs = clock.monotonicMs();
    const isComing =
      expected !== undefined &&
      nowMs < expected.untilMs &&
      view.isAlive(expected.sender) &&
      descends(expected.context, offered.context) &&
      !descends(own.context, expected.context);
    if (isComing) return expected.sender === sender ? 'wanted' : 'deferred';
    this.#expect(hash, { sender, context: offered.context, untilMs: nowMs + EXPECTED_MS });
    return 'wanted';
  }

  #expect(hash: number, copy: ExpectedCopy): void {
    if (this.#later.size === EXPECTED_COPIES_MIN) {
      this.#earlier = this.#later;
      this.#later = new Map();
    }
    this.#later.set(hash, copy);
  }
}
