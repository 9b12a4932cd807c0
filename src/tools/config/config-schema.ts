// The JSON Schema of the configuration file. Its keys have the names of the flags.
//
//   node-id = "n1"                       [[members]]                 [[keyspaces]]
//   data = "/var/lib/kvorum"             name = "n1"                 number = 0
//   cluster-name = "shop"                listen = "10.0.0.1:7001"    name = "default"
//   memory = "2gb"                       rack = "a"                  preset = "quorum"
//   disk-reserve = "5%"                                              ttl = "30d"
//   scrub-period = "7d"

import Type, { type Static } from 'typebox';
import { LEVEL_NAMES, type LevelName } from '../../dynamo/protocol/consistency-level.ts';
import {
  COPIES_MAX,
  KEYSPACE_NUMBER_MAX,
  ORDER_SETTINGS,
  PARTITION_SETTINGS,
  PRESETS,
  type Preset,
} from '../../dynamo/protocol/keyspace.ts';
import { EVICTION_POLICIES, type EvictionPolicy } from '../../dynamo/protocol/size-limit.ts';
import { NODE_SETTINGS, type SettingName } from './node-setting.ts';

const Text = Type.String({ minLength: 1 });
/** Names and paths are used exactly as written; see config-file.ts. */
const Name = Type.String({ minLength: 1, holds: 'name' });
const Path = Type.String({ minLength: 1, holds: 'path' });
const Count = Type.Integer({ minimum: 1 });
const Copies = Type.Integer({ minimum: 1, maximum: COPIES_MAX });
/** The replication factor: a total, or a count per data center name. */
const Placement = Type.Union([Copies, Type.Record(Type.String(), Copies)]);
const Level = Type.Union([Copies, Type.Enum([...LEVEL_NAMES] as LevelName[])]);

const MemberSchema = Type.Object(
  {
    name: Name,
    listen: Text,
    http: Type.Optional(Text),
    peer: Type.Optional(Text),
    host: Type.Optional(Name),
    rack: Type.Optional(Name),
    dc: Type.Optional(Name),
    capacity: Type.Optional(Type.Number({ exclusiveMinimum: 0 })),
  },
  { additionalProperties: false },
);

export const KeyspaceSchema = Type.Object(
  {
    number: Type.Integer({ minimum: 0, maximum: KEYSPACE_NUMBER_MAX }),
    name: Name,
    preset: Type.Optional(Type.Enum(Object.keys(PRESETS) as Preset[])),
    n: Type.Optional(Placement),
    r: Type.Optional(Level),
    w: Type.Optional(Level),
    'conflict-rule': Type.Optional(Type.Enum(['latest', 'siblings', 'merge'])),
    merge: Type.Optional(Path),
    'merge-limit': Type.Optional(Text),
    consistency: Type.Optional(Type.Enum(['eventual', 'linearizable'])),
    quorum: Type.Optional(Type.Enum(['sloppy', 'strict'])),
    durability: Type.Optional(Type.Enum(['fsync', 'interval'])),
    order: Type.Optional(Type.Enum([...ORDER_SETTINGS])),
    partition: Type.Optional(Type.Enum([...PARTITION_SETTINGS])),
    ttl: Type.Optional(Text),
    'siblings-warned': Type.Optional(Count),
    'siblings-max': Type.Optional(Count),
    'object-max': Type.Optional(Text),
    maxmemory: Type.Optional(Type.Union([Type.String(), Type.Number()])),
    'maxmemory-policy': Type.Optional(Type.Enum([...EVICTION_POLICIES] as EvictionPolicy[])),
    'maxmemory-samples': Type.Optional(Count),
  },
  { additionalProperties: false },
);

/** The values of settings are checked in node-config.ts, together with flags and variables. */
const SettingValue = Type.Union([Type.String(), Type.Number(), Type.Boolean()]);
/** A list setting: a comma-separated string as in a flag, or an array. */
const SettingList = Type.Optional(
  Type.Union([Type.String(), Type.Number(), Type.Boolean(), Type.Array(Text)]),
);
const settings = Object.fromEntries(
  NODE_SETTINGS.map((name) => [name, Type.Optional(SettingValue)]),
) as Record<SettingName, Type.TOptional<typeof SettingValue>>;

export const ConfigSchema = Type.Object(
  {
    ...settings,
    'paths-relative-to': Type.Optional(Type.Enum(['working-directory', 'file'])),
    cluster: SettingList,
    join: SettingList,
    'http-names': SettingList,
    'sentinel-names': SettingList,
    members: Type.Optional(Type.Array(MemberSchema, { minItems: 1 })),
    keyspaces: Type.Optional(Type.Array(KeyspaceSchema)),
  },
  { additionalProperties: false },
);

export type ConfigFile = Static<typeof ConfigSchema>;
export type MemberTable = Static<typeof MemberSchema>;
export type KeyspaceTable = Static<typeof KeyspaceSchema>;
