// The type, size and expiry of keys, and how they are shown.

import type { SINGLE_VALUE_TRAITS, SingleValueType, ValueType } from '../../../base/data-types.ts';
import { bytesOfKey, type KeyName } from '../api/key-access.ts';
import { clusterMs } from '../api/node-api.ts';
import { type Command, runPipeline } from '../api/redis.ts';
import { textOf } from '../text/replies.ts';
import { type Child, span } from '../ui/tags.ts';

export const TYPE_NAMES: Readonly<Record<string, string>> = {
  string: 'String',
  hash: 'Hash',
  list: 'List',
  set: 'Set',
  zset: 'Sorted set',
  stream: 'Stream',
  json: 'JSON',
} satisfies Record<ValueType, string>;

type ModuleName = (typeof SINGLE_VALUE_TRAITS)[SingleValueType]['moduleName'];

/** The types for which TYPE returns the name that a module of Redis gives them. */
const MODULE_TYPES: Readonly<Record<string, string>> = {
  'ReJSON-RL': 'json',
} satisfies Record<ModuleName, SingleValueType>;

/** A field is undefined if the user may not run the command that reports it. */
export interface KeySummary {
  /** `none` if the key does not exist. */
  readonly type: string | undefined;
  readonly bytes: number | undefined;
  /** In Unix milliseconds; null if the key does not expire. */
  readonly expiresAt: number | null | undefined;
}

export async function loadSummaries(
  keyspace: string,
  names: readonly KeyName[],
  may: (command: string) => boolean,
): Promise<KeySummary[]> {
  const allowed = ['type', 'pttl', 'memory|usage'].filter(may);
  const commands = names.flatMap((name) => {
    return allowed.map((command): Command => [...command.split('|'), bytesOfKey(name)]);
  });
  const replies =
    commands.length === 0 ? [] : await runPipeline(commands, { keyspace, isRead: true });
  return names.map((_, index) => {
    const replyTo = (command: string) => {
      return allowed.includes(command)
        ? replies[index * allowed.length + allowed.indexOf(command)]
        : undefined;
    };
    const [ttlMs, bytes] = [replyTo('pttl'), replyTo('memory|usage')].map((reply) => {
      return typeof reply === 'bigint' ? Number(reply) : undefined;
    });
    const expiresAt = ttlMs === undefined ? undefined : ttlMs < 0 ? null : clusterMs() + ttlMs;
    const type = textOf(replyTo('type'));
    return { type: MODULE_TYPES[type] ?? (type || undefined), bytes, expiresAt };
  });
}

export function typeBadge(type: string | undefined): Child {
  const isKnown = type !== undefined && Object.hasOwn(TYPE_NAMES, type);
  const text = isKnown ? type : type === 'none' ? 'gone' : '';
  return span(
    { class: `type ${isKnown ? type : ''}`, title: isKnown ? TYPE_NAMES[type] : undefined },
    text,
  );
}
