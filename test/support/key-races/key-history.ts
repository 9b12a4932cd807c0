// Checks that the history of one key is linearizable, without any excuse. Expiry is an event of its
// own: it happens at most once to a value, not before the fastest clock has reached its time, and
// not after the slowest clock has.
//
// The search is that of Wing and Gong (1993). Its state is one position for each connection, so its
// time is about linear in the length of a history.

export interface KeyCommand {
  readonly name: 'GET' | 'SET' | 'SETNX' | 'GETSET' | 'GETDEL' | 'DEL' | 'INCR' | 'PEXPIRE';
  /** The value, if the command stores one. */
  readonly value: number;
  /** The time to live of SET or PEXPIRE. */
  readonly ttlMs?: number | undefined;
}

export type KeyReply = number | string | null;

/** Readings of one logical clock, and of the nodes' wall clocks. */
export interface Instant {
  readonly order: number;
  readonly slowestMs: number;
  readonly fastestMs: number;
}

export interface KeyOperation {
  readonly command: KeyCommand;
  readonly sent: Instant;
  readonly replied: Instant;
  /** Undefined if the operation may take effect or not. It is then the last of its connection. */
  readonly reply: KeyReply | undefined;
}

/** The operations of each connection, in their order. The key is missing at first. */
export type KeyHistory = readonly (readonly KeyOperation[])[];

interface KeyState {
  readonly value: number | null;
  readonly expiresFromMs: number;
  readonly expiresByMs: number;
}

const NEVER = Number.POSITIVE_INFINITY;
const MISSING: KeyState = { value: null, expiresFromMs: NEVER, expiresByMs: NEVER };
export const END_OF_TIME: Instant = { order: NEVER, slowestMs: NEVER, fastestMs: NEVER };
/** A report shows so many operations of each connection before and after the contradiction. */
const REPORTED_OPERATIONS = 4;

/** Returns undefined if the history is linearizable, and otherwise a report. */
export function findAnomaly(history: KeyHistory): string | undefined {
  const positions = history.map(() => 0);
  const visited = new Set<string>();
  let furthest = { count: 0, positions: [...positions] };

  function extend(state: KeyState, count: number): boolean {
    const name = `${positions} ${state.value} ${state.expiresFromMs} ${state.expiresByMs}`;
    if (visited.has(name)) return false;
    visited.add(name);
    if (count > furthest.count) furthest = { count, positions: [...positions] };
    const candidates = history.map((operations, at) => operations[positions[at]!]);
    const firstReply = Math.min(...candidates.map((each) => each?.replied.order ?? NEVER));
    if (firstReply === NEVER) return true;
    return candidates.some((operation, connection) => {
      if (operation === undefined || operation.sent.order > firstReply) return false;
      positions[connection]! += 1;
      const isExplained = listStatesFoundBy(operation, state).some((found) => {
        const [reply, next] = execute(operation, found);
        if (operation.reply !== undefined && operation.reply !== reply) return false;
        return extend(next, count + 1);
      });
      positions[connection]! -= 1;
      return isExplained;
    });
  }

  return extend(MISSING, 0) ? undefined : formatReport(history, furthest.positions);
}

function listStatesFoundBy({ replied, sent }: KeyOperation, state: KeyState): KeyState[] {
  if (state.expiresFromMs === NEVER || replied.fastestMs < state.expiresFromMs) return [state];
  return sent.slowestMs > state.expiresByMs ? [MISSING] : [state, MISSING];
}

function execute({ command, replied, sent }: KeyOperation, state: KeyState): [KeyReply, KeyState] {
  const { name, ttlMs = NEVER, value } = command;
  const expiresFromMs = sent.slowestMs + ttlMs;
  const written = { value, expiresFromMs, expiresByMs: replied.fastestMs + ttlMs };
  const exists = state.value !== null;
  switch (name) {
    case 'GET':
      return [state.value, state];
    case 'SET':
      return ['OK', written];
    case 'SETNX':
      return exists ? [null, state] : ['OK', written];
    case 'GETSET':
      return [state.value, written];
    case 'GETDEL':
      return [state.value, MISSING];
    case 'DEL':
      return [Number(exists), MISSING];
    case 'INCR': {
      const sum = (state.value ?? 0) + 1;
      return [sum, { ...state, value: sum }];
    }
    case 'PEXPIRE':
      return exists ? [1, { ...written, value: state.value }] : [0, state];
  }
}

export function formatCommand({ name, ttlMs, value }: KeyCommand): string {
  const text = name.includes('SET') ? `${name} ${value}` : name;
  return ttlMs === undefined ? text : `${text} for ${ttlMs} ms`;
}

function formatReport(history: KeyHistory, positions: readonly number[]): string {
  const lines = history.flatMap((operations, connection) => {
    const position = positions[connection]!;
    return operations
      .map(({ command, replied, reply, sent }, index) => {
        const origin = `connection ${connection}, ${sent.order} to ${replied.order}`;
        const text = `${index < position ? ' ' : '?'} ${origin}: ${formatCommand(command)}`;
        return { order: sent.order, text: `${text} → ${reply}` };
      })
      .slice(Math.max(0, position - REPORTED_OPERATIONS), position + REPORTED_OPERATIONS);
  });
  lines.sort((one, other) => one.order - other.order);
  const title = 'not linearizable: the longest order lacks the operations with a question mark';
  return [title, ...lines.map(({ text }) => text)].join('\n');
}
