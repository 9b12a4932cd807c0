// A model in which nodes only make topology decisions, using real acceptors and proposers with
// simulated messages and storage. It runs thousands of decisions in the time that the simulator
// needs for one cluster, so it finds bugs that require a rare order of events.
//
// Every decision names different voters. Messages are lost, duplicated and delayed; nodes crash and
// lose unsynced data; disks are lost. None of these faults may lead to two decisions for one epoch.

import type { Clock } from '../../src/base/host/host.ts';
import type { Acceptor, UNKNOWN_DISK_ID } from '../../src/cluster/consensus/acceptor.ts';
import type { Proposer, Voter } from '../../src/cluster/consensus/proposer.ts';
import type { MemberIndex } from '../../src/dynamo/protocol/addressing.ts';
import type {
  ConsensusReply,
  ConsensusRequest,
  Decision,
} from '../../src/dynamo/protocol/messages/consensus-messages.ts';
import type { PeerResponse } from '../../src/dynamo/protocol/peers.ts';
import type { Engine, Written } from '../../src/parts/storage/engine.ts';
import type { Change, Stored } from '../../src/parts/storage/engine-key.ts';
import { SimEvents } from '../world/sim-events.ts';
import { SimRandom } from '../world/sim-random.ts';
import { SimTrace } from '../world/sim-trace.ts';

/** The code under test, or a mutant of it. */
export interface ConsensusCode {
  readonly Acceptor: typeof Acceptor;
  readonly Proposer: typeof Proposer;
}

export interface ConsensusRun {
  /** Description of the violation, or undefined if every epoch has exactly one decision. */
  readonly fault: string | undefined;
  /** Number of epochs that were decided. */
  readonly epochs: number;
}

const MEMBERS = [0, 1, 2, 3, 4];
const RUN_MS = 800;
/**
 * Duplicates `UNKNOWN_DISK_ID` of acceptor.ts, so that importing the constant does not load a
 * mutant of that file.
 */
const UNKNOWN: typeof UNKNOWN_DISK_ID = 0;
const FIRST_VOTERS = [0, 1, 2].map((member): Voter => ({ member, birth: UNKNOWN }));

export async function runConsensusModel(seed: number, code: ConsensusCode): Promise<ConsensusRun> {
  const world = new ConsensusWorld(seed, code);
  await world.events.runUntil(() => world.fault !== undefined, RUN_MS * 1_000);
  return { fault: world.fault, epochs: world.decided.size };
}

/** The fault intensity of one seed. */
interface Faults {
  readonly lossRates: readonly number[];
  /** Mean message latency. One message in ten takes much longer. */
  readonly messageMs: number;
  readonly syncMs: number;
  /**
   * `crashRate` is the fraction of votes followed by a crash; `diskRate` is the fraction of crashes
   * that destroy the disk.
   */
  readonly crashRate: number;
  readonly diskRate: number;
  /** Mean interval at which a node requests the latest decision from another node. */
  readonly behindMs: number;
}

function faultsFrom(random: SimRandom): Faults {
  return {
    lossRates: random.pick([[0], [0], [0.1], [0, 0, 0, 1]]),
    messageMs: random.pick([2, 5, 20]),
    syncMs: random.pick([1, 5]),
    crashRate: random.pick([0.03, 0.2]),
    diskRate: random.pick([0.2, 0.8]),
    behindMs: random.pick([20, RUN_MS]),
  };
}

class ConsensusWorld {
  readonly random: SimRandom;
  readonly events: SimEvents;
  readonly code: ConsensusCode;
  /** Maps each epoch to its decided value. */
  readonly decided = new Map<number, string>();
  fault: string | undefined;
  readonly #nodes: ModelNode[];
  /** Message loss rate for each pair of sender and receiver. */
  readonly #lossRates: readonly number[];
  readonly faults: Faults;

  constructor(seed: number, code: ConsensusCode) {
    this.random = new SimRandom(seed);
    this.events = new SimEvents(this.random.fork('events'), new SimTrace(0));
    this.code = code;
    this.faults = faultsFrom(this.random);
    this.#lossRates = MEMBERS.flatMap(() => {
      return MEMBERS.map(() => this.random.pick(this.faults.lossRates));
    });
    this.#nodes = MEMBERS.map((member) => new ModelNode(this, member));
  }

  /** May crash a node that has just sent its vote, to check that the vote was durable. */
  maybeCrash(node: ModelNode): void {
    const { faults, random } = this;
    if (!random.chance(faults.crashRate)) return;
    if (!random.chance(faults.diskRate) || !this.#loseDisk(node)) node.crash();
  }

  /**
   * Destroys the node's disk unless that would prevent further decisions. Another node must know
   * the latest decision, and a majority of its voters must remain. In the first epoch, one voter
   * with an intact disk is enough.
   */
  #loseDisk(node: ModelNode): boolean {
    const others = this.#nodes.filter((each) => each !== node);
    const latest = others.reduce((a, b) => (b.decision.epoch > a.decision.epoch ? b : a));
    if (latest.decision.epoch < Math.max(1, ...this.decided.keys())) return false;
    const { voters } = latest;
    const whole = voters.filter(({ member, birth }) => {
      if (member === node.member) return false;
      const voter = this.#nodes[member] as ModelNode;
      return birth === UNKNOWN ? !voter.hasLostDisk : voter.birth === birth;
    });
    const isFirst = latest.decision.epoch === 1;
    const needed = isFirst ? 1 : Math.floor(voters.length / 2) + 1;
    const doFirstVotersKnow = FIRST_VOTERS.some(({ member }) => {
      const { decision, hasLostDisk } = this.#nodes[member] as ModelNode;
      return member !== node.member && (decision.epoch > 1 || !hasLostDisk);
    });
    if (whole.length < needed || !doFirstVotersKnow) return false;
    node.loseDisk();
    return true;
  }

  /** Delivers a message once, twice or never, after a random delay. */
  send(from: MemberIndex, to: MemberIndex, arrive: () => void): void {
    const { random, events, faults } = this;
    const lossRate = this.#lossRates[from * MEMBERS.length + to] as number;
    const copies = random.chance(lossRate) ? 0 : random.chance(0.1) ? 2 : 1;
    for (let copy = 0; copy < copies; copy++) {
      const meanMs = random.chance(0.1) ? 10 * faults.messageMs : faults.messageMs;
      events.after(random.exponential(meanMs), 'message', arrive);
    }
  }

  node(member: MemberIndex): ModelNode {
    return this.#nodes[member] as ModelNode;
  }

  /**
   * Records the decision that a proposer learned for its epoch, and checks it against earlier ones.
   */
  learn({ epoch, value }: Decision): void {
    const text = value.toString();
    const before = this.decided.get(epoch);
    if (before !== undefined && before !== text) {
      this.fault ??= `epoch ${epoch} was decided twice: ${before} and ${text}`;
    }
    this.decided.set(epoch, text);
  }
}

/**
 * Stores an acceptor's vote. A write becomes durable after a delay, unless the node crashes first.
 */
class ModelRecord implements Pick<Engine, 'get' | 'write'> {
  readonly #world: ConsensusWorld;
  #written: Buffer | undefined;
  #writes = 0;
  #durable: { readonly write: number; readonly value: Buffer } | undefined;

  constructor(world: ConsensusWorld, durable?: ModelRecord) {
    this.#world = world;
    if (durable !== undefined) this.#durable = durable.#durable;
    this.#written = this.#durable?.value;
    this.#writes = this.#durable?.write ?? 0;
  }

  get(): Stored | undefined {
    return this.#written && { value: this.#written, sequence: 1 };
  }

  write([change]: readonly Change[]): Written {
    const value = Buffer.from((change as { readonly value: Buffer }).value);
    this.#written = value;
    this.#writes += 1;
    const write = this.#writes;
    const { events, faults, random } = this.#world;
    const durable = new Promise<void>((resolve) => {
      events.after(random.exponential(faults.syncMs), 'sync', () => {
        if (write > (this.#durable?.write ?? 0)) this.#durable = { write, value };
        resolve();
      });
    });
    return { sequence: write, durable };
  }
}

class ModelNode {
  readonly member: MemberIndex;
  decision: Decision = { epoch: 1, value: Buffer.from(JSON.stringify({ voters: FIRST_VOTERS })) };
  hasLostDisk = false;
  /** The acceptor disk id that this node last reported. */
  birth = UNKNOWN as number;
  /**
   * The members that responded to the last poll, with their disk ids. The node picks new voters
   * from them.
   */
  #reachableVoters: readonly Voter[] = [];
  readonly #world: ConsensusWorld;
  #record: ModelRecord;
  #acceptor: Acceptor;
  #proposer: Proposer;
  /** Number of restarts of the node. Work that began before the latest restart is abandoned. */
  #start = 0;

  constructor(world: ConsensusWorld, member: MemberIndex) {
    this.#world = world;
    this.member = member;
    this.#record = new ModelRecord(world);
    [this.#acceptor, this.#proposer] = this.#begin();
  }

  /**
   * In this model, decisions are durable immediately. The simulator's tests of topology decisions
   * (sim/tests/) cover delayed durability.
   */
  async hasStored(epoch: number): Promise<boolean> {
    return this.decision.epoch >= epoch;
  }

  get voters(): readonly Voter[] {
    return JSON.parse(this.decision.value.toString()).voters;
  }

  /** Discards unsynced data and restarts the node immediately. */
  crash(record = new ModelRecord(this.#world, this.#record)): void {
    this.#start += 1;
    this.#record = record;
    [this.#acceptor, this.#proposer] = this.#begin();
  }

  loseDisk(): void {
    this.hasLostDisk = true;
    this.birth = UNKNOWN;
    this.decision = { epoch: 1, value: Buffer.from(JSON.stringify({ voters: FIRST_VOTERS })) };
    this.crash(new ModelRecord(this.#world));
  }

  #begin(): [Acceptor, Proposer] {
    const { random, code, faults } = this.#world;
    const start = this.#start;
    const parts = {
      ...{ number: this.member + 1, random, clock: this.#clock() },
      answerMs: 6 * (faults.messageMs + faults.syncMs),
      sendRequest: (member: MemberIndex, request: ConsensusRequest, budgetMs: number) => {
        return this.#sendRequest(member, request, budgetMs);
      },
    };
    this.#repeatUntilCrash(start, 'find voters', 50, () => this.#findVoters());
    // Run two proposals concurrently, because a proposer must also tolerate competing with itself.
    for (const _ of [1, 2]) this.#repeatUntilCrash(start, 'propose', 5, () => this.#propose());
    this.#repeatUntilCrash(start, 'catch up', faults.behindMs, () => this.#catchUp());
    return [new code.Acceptor(this.#record, random, this), new code.Proposer(parts)];
  }

  /** Calls `run` repeatedly, with pauses, until the node crashes. */
  #repeatUntilCrash(start: number, label: string, meanMs: number, run: () => Promise<void>): void {
    const { events, random } = this.#world;
    events.after(random.exponential(meanMs), label, async () => {
      if (start !== this.#start) return;
      await run();
      this.#repeatUntilCrash(start, label, meanMs, run);
    });
  }

  /** Returns a clock whose timers stop firing when the node crashes. */
  #clock(): Clock {
    const { events } = this.#world;
    const start = this.#start;
    const after = (ms: number, run: () => void) => {
      return events.after(ms, 'timer', () => {
        if (start === this.#start) run();
      });
    };
    return { after, monotonicMs: () => events.nowMs } as unknown as Clock;
  }

  async #propose(): Promise<void> {
    const { random } = this.#world;
    const next = random.shuffle(this.#reachableVoters).slice(0, random.pick([1, 3, 3, 5]));
    if (next.length === 0) return;
    const value = Buffer.from(
      JSON.stringify({ by: `${this.member}/${random.u32()}`, voters: next }),
    );
    const { decision: decree, voters } = this;
    const proposal = { epoch: decree.epoch + 1, value, voters };
    const decision = await this.#proposer.decide(proposal, 300);
    if (decision.kind !== 'decided') return;
    this.#world.learn(decision);
    this.#adopt(decision);
  }

  async #findVoters(): Promise<void> {
    const diskIds = await this.#proposer.fetchDiskIds(MEMBERS);
    this.#reachableVoters = [...diskIds].map(([member, birth]) => ({ member, birth }));
  }

  async #catchUp(): Promise<void> {
    // An acceptor answers a request for an already decided epoch with its latest decision.
    const past = { epoch: 0, ballot: { counter: 0, node: 0 }, birth: 0 };
    const request = { kind: 'prepare', ...past } as const;
    const response = await this.#sendRequest(this.#world.random.pick(MEMBERS), request, 100);
    if (response.kind === 'decided') this.#adopt(response);
  }

  #adopt({ epoch, value }: Decision): void {
    if (epoch > this.decision.epoch) this.decision = { epoch, value };
  }

  #sendRequest(
    member: MemberIndex,
    request: ConsensusRequest,
    budgetMs: number,
  ): Promise<PeerResponse> {
    const world = this.#world;
    const requester = this.#start;
    return new Promise((resolve) => {
      const end = (response: PeerResponse) => {
        lost.cancel();
        if (requester === this.#start) resolve(response);
      };
      const lost = world.events.after(budgetMs, 'lost', () => {
        end({ kind: 'lost', wasSent: true });
      });
      const { decision, member: self } = this;
      world.send(self, member, () => {
        const reply = (response: ConsensusReply) => world.send(member, self, () => end(response));
        const node = world.node(member);
        // A voter that has missed the previous decision fetches it from the proposer.
        if (request.kind === 'prepare' || request.kind === 'accept') node.#adopt(decision);
        node.#handleRequest(request, reply);
      });
    });
  }

  #handleRequest(request: ConsensusRequest, reply: (reply: ConsensusReply) => void): void {
    const start = this.#start;
    this.#acceptor.handleRequest(request).then((response) => {
      if (start !== this.#start) return;
      if (response.kind === 'birth') this.birth = response.birth;
      reply(response);
      if (response.kind === 'promised' || response.kind === 'accepted')
        this.#world.maybeCrash(this);
    });
  }
}
