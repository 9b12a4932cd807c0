// Lets the Redis servers of the nodes ask each other, about publish and subscribe. What they say is
// bytes here: server/resp/notify/server-questions.ts has its form. It also tells the server of this
// node what happens to keys without a command.
//
// A node that does not answer in time is left out: its clients hear of nothing, as if they were cut
// off from it themselves.

import type { MemberIndex } from '../protocol/addressing.ts';
import type { Capability } from '../protocol/capabilities.ts';
import type { Answer, Peers } from '../protocol/cluster-view.ts';
import type { EndedKeys, TellEnded, TellExpiredCopy } from '../replication/replica/ended-keys.ts';
import type { Replica } from '../replication/replica/replica.ts';
import type { ClusterMap } from './cluster-map.ts';

/** Longer than any healthy node takes, and short for the client that waits. */
const ANSWER_MS = 1_000;
const NOTHING = Buffer.alloc(0);

interface NodeParts {
  readonly map: ClusterMap;
  readonly peers: Peers;
  readonly ended: Pick<EndedKeys, 'tellTo' | 'tellCopiesTo'>;
  readonly replica: Pick<Replica, 'onChange'>;
}

export class ServerLink {
  /** Is told of each key that this node evicts. */
  onEvicted: TellEnded | undefined;
  #others: NodeParts | undefined;
  #tellEnded: TellEnded | undefined;
  #tellExpiredCopy: TellExpiredCopy | undefined;
  #onChange: Replica['onChange'];
  #answer: (question: Buffer) => Buffer = () => NOTHING;

  /** Called by the node when it can reach others. */
  open(parts: NodeParts): void {
    this.#others = parts;
    parts.ended.tellTo(this.#tellEnded);
    parts.ended.tellCopiesTo(this.#tellExpiredCopy);
    parts.replica.onChange = this.#onChange;
  }

  /** Sets who hears of the keys that expire in the slots that this node leads. */
  hearEnded(tell: TellEnded | undefined): void {
    this.#tellEnded = tell;
    this.#others?.ended.tellTo(tell);
  }

  /** Sets the listener for each copy of this node that expires. */
  hearExpiredCopies(tell: TellExpiredCopy | undefined): void {
    this.#tellExpiredCopy = tell;
    this.#others?.ended.tellCopiesTo(tell);
  }

  /** Sets who hears of each change of a copy of this node; see Replica.onChange. */
  hearChanges(onChange: Replica['onChange']): void {
    this.#onChange = onChange;
    if (this.#others !== undefined) this.#others.replica.onChange = onChange;
  }

  /** The number of this node; 0 while it starts. */
  get number(): number {
    return this.#others?.map.selfNumber ?? 0;
  }

  /** The numbers of the other members, whether they can be reached or not. */
  get others(): readonly number[] {
    const map = this.#others?.map;
    if (map === undefined) return [];
    const members = map.present.filter((member) => member !== map.self);
    return members.map((member) => map.nodeNumber(member));
  }

  /** The numbers of the other live members whose servers answer questions. */
  get reachable(): readonly number[] {
    const map = this.#others?.map;
    return map === undefined ? [] : this.#reachable('edits').map((each) => map.nodeNumber(each));
  }

  /** Whether the member is known to have the capability. */
  supports(number: number, capability: Capability): boolean {
    const member = this.#others?.map.memberNumbered(number);
    return member !== undefined && this.#others?.peers.supports(member, capability) === true;
  }

  /** Asks one node. The answer is undefined if none has come; it is valid during the call. */
  askNode(
    number: number,
    question: Buffer,
    onAnswer: (answer: Buffer | undefined) => void = () => undefined,
  ): void {
    const { map, peers } = this.#others ?? {};
    const member = map?.memberNumbered(number);
    if (peers === undefined || member === undefined || !peers.supports(member, 'edits')) {
      onAnswer(undefined);
      return;
    }
    peers.ask([member], {
      request: { kind: 'ask-server', question },
      budgetMs: ANSWER_MS,
      onAnswer: (_, answer) => {
        onAnswer(answer.kind === 'server-says' ? answer.answer : undefined);
      },
    });
  }

  /** Sets who answers what other servers ask. */
  answerWith(answer: (question: Buffer) => Buffer): void {
    this.#answer = answer;
  }

  answer(question: Buffer): Buffer {
    return this.#answer(question);
  }

  /**
   * The answers that have come from the other live nodes that have the capability; undefined if
   * there is nobody to ask.
   */
  ask(question: Buffer, capability: Capability = 'edits'): Promise<readonly Buffer[]> | undefined {
    const members = this.#reachable(capability);
    if (this.#others === undefined || members.length === 0) return undefined;
    const { peers } = this.#others;
    return new Promise((resolve) => {
      const answers: Buffer[] = [];
      let missing = members.length;
      const onAnswer = (_: MemberIndex, answer: Answer) => {
        if (answer.kind === 'server-says') answers.push(Buffer.from(answer.answer));
        missing -= 1;
        if (missing === 0) resolve(answers);
      };
      peers.ask(members, {
        request: { kind: 'ask-server', question },
        budgetMs: ANSWER_MS,
        onAnswer,
      });
    });
  }

  /** Names of the live nodes that do not answer; earlier releases refuse what they do not know. */
  async silentTo(question: Buffer): Promise<readonly string[]> {
    if (this.#others === undefined) return [];
    const { map } = this.#others;
    const alive = map.present.filter((member) => member !== map.self && map.isAlive(member));
    const asked = alive.map((member) => {
      return new Promise<readonly string[]>((resolve) => {
        this.askNode(map.nodeNumber(member), question, (answer) => {
          resolve(answer === undefined ? [map.members[member]?.name ?? ''] : []);
        });
      });
    });
    return (await Promise.all(asked)).flat();
  }

  /** Nodes of earlier releases are left out: they refuse a frame that has an unknown request. */
  #reachable(capability: Capability): readonly MemberIndex[] {
    if (this.#others === undefined) return [];
    const { map, peers } = this.#others;
    return map.present.filter((member) => {
      return member !== map.self && map.isAlive(member) && peers.supports(member, capability);
    });
  }
}
