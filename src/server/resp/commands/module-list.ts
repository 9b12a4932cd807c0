// The features that Redis has in modules, and that are built in here. Libraries look for their
// names and versions in MODULE LIST, HELLO and INFO.

import { map, type Reply } from '../../../redis/commands/replies/reply.ts';

const MODULE_NAMES = ['search', 'ReJSON'];
/** Stands for 8.0.0. */
const MODULE_VERSION = 80_000;

export const MODULE_LIST: Reply = MODULE_NAMES.map((name) => {
  return map([
    ['name', name],
    ['ver', MODULE_VERSION],
    ['path', ''],
    ['args', []],
  ]);
});

export const MODULE_FIELDS = MODULE_NAMES.map((name) => {
  const value = `name=${name},ver=${MODULE_VERSION},api=1,filters=0,usedby=[],using=[],options=[]`;
  return ['module', value] as const;
});
