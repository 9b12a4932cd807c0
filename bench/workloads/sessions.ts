// A session store: 10 % logins (SET with an expiry), 70 % reads (GET), 15 % renewals (PEXPIRE) and
// 5 % logouts (DEL). The other sessions expire. Requests go to recently created sessions, including
// deleted and expired sessions, and every reply must agree with the history of its session.

import { command, expectOk, type Request, wrongReply } from '../load/request.ts';
import { type Random, uniform } from './distributions.ts';
import { makeValue, parseVersion } from './values.ts';

export interface SessionOptions {
  readonly ttlMs: number;
  readonly valueBytes: number;
  readonly random: Random;
  /** A monotonic clock in milliseconds. */
  readonly now?: () => number;
}

interface Session {
  readonly id: number;
  readonly createdMs: number;
  /** The session certainly exists before this time. */
  existsUntilMs: number;
  /** The session certainly does not exist after this time. */
  goneAfterMs: number;
  /** A session has at most one write in flight. The flag stays set if that write fails. */
  isWriting: boolean;
  isDeleteSent: boolean;
}

const PREFIX = 'session:';
/** Sessions receive requests up to this age, as a multiple of their time to live. */
const ACTIVE_TTLS = 1.2;
/** Allows for rounding, and for drift between the server's wall clock and the monotonic clock. */
const CLOCK_TOLERANCE_MS = 100;
const NEVER = Number.POSITIVE_INFINITY;
const IN_THE_PAST = Number.NEGATIVE_INFINITY;

export class SessionWorkload {
  readonly #options: SessionOptions;
  readonly #now: () => number;
  /** The sessions that may still exist, oldest first. */
  readonly #sessions: Session[] = [];
  /** The index of the oldest session that still receives requests. */
  #firstActive = 0;
  #nextId = 0;

  constructor(options: SessionOptions) {
    this.#options = options;
    this.#now = options.now ?? (() => performance.now());
  }

  /** Returns the size of the keys and values of the live sessions, and forgets old sessions. */
  measureLiveBytes(): number {
    const nowMs = this.#now();
    const isLive = (session: Session) => nowMs < session.existsUntilMs && !session.isDeleteSent;
    const firstKept = this.#sessions.findIndex((each, i) => i >= this.#firstActive || isLive(each));
    this.#firstActive -= this.#sessions.splice(0, firstKept).length;
    const sessionBytes = `${PREFIX}${this.#nextId}`.length + this.#options.valueBytes;
    return this.#sessions.reduce((sum, each) => sum + (isLive(each) ? sessionBytes : 0), 0);
  }

  readonly next = (): Request => {
    const { random, ttlMs } = this.#options;
    const sessions = this.#sessions;
    const nowMs = this.#now();
    const oldestMs = nowMs - ACTIVE_TTLS * ttlMs;
    while ((sessions[this.#firstActive]?.createdMs ?? NEVER) < oldestMs) this.#firstActive += 1;
    const activeCount = sessions.length - this.#firstActive;
    const session = sessions[this.#firstActive + uniform(activeCount, random)];
    const choice = random();
    if (choice < 0.1 || session === undefined) return this.#create(nowMs);
    if (choice < 0.8 || session.isWriting) return this.#read(session, nowMs);
    return choice < 0.95 ? this.#renew(session, nowMs) : this.#delete(session, nowMs);
  };

  #create(sentMs: number): Request {
    const { ttlMs, valueBytes } = this.#options;
    const id = this.#nextId++;
    const session: Session = {
      id,
      createdMs: sentMs,
      existsUntilMs: IN_THE_PAST,
      goneAfterMs: NEVER,
      isWriting: true,
      isDeleteSent: false,
    };
    this.#sessions.push(session);
    return {
      text: command('SET', PREFIX + id, makeValue(id, 1, valueBytes), 'PX', `${ttlMs}`),
      isWrite: true,
      verify: (reply) => {
        expectOk(reply);
        this.#recordExpiry(session, sentMs);
        return undefined;
      },
    };
  }

  #read(session: Session, sentMs: number): Request {
    const { id, existsUntilMs, goneAfterMs } = session;
    return {
      text: command('GET', PREFIX + id),
      isWrite: false,
      verify: (reply) => {
        const isCorrect =
          reply === null
            ? session.isDeleteSent || this.#now() >= existsUntilMs
            : sentMs <= goneAfterMs && parseVersion(reply, id, this.#options.valueBytes) === 1;
        if (isCorrect) return undefined;
        throw wrongReply(`GET ${PREFIX}${id}`, reply, sentMs > goneAfterMs ? 'nil' : 'its value');
      },
    };
  }

  #renew(session: Session, sentMs: number): Request {
    const words = ['PEXPIRE', PREFIX + session.id, `${this.#options.ttlMs}`];
    const request = this.#modify(session, { words, sentMs }, (existed) => {
      if (existed) this.#recordExpiry(session, sentMs);
      else this.#recordGone(session);
    });
    if (sentMs <= session.goneAfterMs) session.goneAfterMs = NEVER;
    return request;
  }

  #delete(session: Session, sentMs: number): Request {
    session.isDeleteSent = true;
    const words = ['DEL', PREFIX + session.id];
    return this.#modify(session, { words, sentMs }, () => this.#recordGone(session));
  }

  /** Sends a command that returns 1 if the session existed, and 0 otherwise. */
  #modify(
    session: Session,
    { words, sentMs }: { readonly words: readonly string[]; readonly sentMs: number },
    onReply: (existed: boolean) => void,
  ): Request {
    const { existsUntilMs, goneAfterMs } = session;
    session.isWriting = true;
    return {
      text: command(...words),
      isWrite: true,
      verify: (reply) => {
        const isCorrect =
          reply === 0 ? this.#now() >= existsUntilMs : reply === 1 && sentMs <= goneAfterMs;
        if (!isCorrect) throw wrongReply(words.join(' '), reply, reply === 0 ? '1' : '0');
        onReply(reply === 1);
        return undefined;
      },
    };
  }

  #recordExpiry(session: Session, sentMs: number): void {
    const { ttlMs } = this.#options;
    session.existsUntilMs = sentMs + ttlMs - CLOCK_TOLERANCE_MS;
    session.goneAfterMs = this.#now() + ttlMs + CLOCK_TOLERANCE_MS;
    session.isWriting = false;
  }

  #recordGone(session: Session): void {
    session.existsUntilMs = IN_THE_PAST;
    session.goneAfterMs = IN_THE_PAST;
    session.isWriting = false;
  }
}
