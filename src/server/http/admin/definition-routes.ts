// Routes through which `kvorum backup` saves and `kvorum restore` restores the cluster's users,
// function libraries, search indexes and settings.

import { Value } from 'typebox/value';
import { messageOf } from '../../../base/errors.ts';
import { DEFAULT_USER, OPEN_USER, rulesOf, type User } from '../../../parts/access/user.ts';
import { hasSpace, parseUserRules, RuleError } from '../../../parts/access/user-rules.ts';
import { dumpOfLibraries } from '../../../parts/rdb/dump.ts';
import type { AccessControl } from '../../../redis/auth/access-control.ts';
import { isError, type Reply } from '../../../redis/commands/replies/reply.ts';
import { libraryName } from '../../../redis/commands/scripts/library-name.ts';
import {
  type DefinitionOutcome,
  DefinitionOutcomes,
  Definitions,
  ExistingPolicy,
} from '../../api/maintenance.ts';
import { exactObject, optional, text } from '../../api/schema.ts';
import { changeReply } from '../../change-reply.ts';
import { badRequest } from '../problem.ts';
import { type Call, route, unparsedJson } from '../route.ts';
import { type DefinitionVerdict, listSavedIndexes, restoreIndex } from './index-definitions.ts';
import { parseKeyspaceList } from './restore-routes.ts';
import { changeSettings, currentSettings, runAsCaller } from './setting-routes.ts';

/** Users, libraries and indexes take 256 KiB each, and JSON may need six characters per byte. */
const BODY_BYTES_MAX = 6 * 1024 * 1024;

export const DEFINITION_ROUTES = [
  route('GET /v1/definitions', {
    id: 'getDefinitions',
    summary: 'Get the users, function libraries, indexes and settings for a backup',
    isLogged: true,
    returns: ['The definitions, with password hashes.', Definitions],
    run(call) {
      const changed = currentSettings(call).filter(({ source }) => source === 'cluster');
      const users = call.view.resp.info.access.users.filter((user) => !isBuiltIn(user));
      const indexes = listSavedIndexes(call);
      return {
        users: users.map((user) => ({ name: user.name, rules: rulesOf(user) })),
        libraries: call.view.store.libraries,
        ...(indexes.length > 0 && { indexes }),
        settings: Object.fromEntries(changed.map(({ name, value }) => [name, value])),
      };
    },
  }),
  route('POST /v1/definitions', {
    id: 'restoreDefinitions',
    summary: 'Restore users, function libraries, indexes and settings from a backup',
    description: 'Nothing is deleted. The request is safe to retry.',
    query: exactObject({
      existing: ExistingPolicy,
      endsRestore: optional(
        text('Then ends the restore of these keyspaces, because the user may lose its access.'),
      ),
    }),
    body: unparsedJson(Definitions),
    bodyLimit: BODY_BYTES_MAX,
    returns: ['The outcome for each definition.', DefinitionOutcomes],
    problems: { 403: 'The request came from a web page.' },
    isVerbatim: true,
    async run(call) {
      const { loads } = call.requireNode();
      const { endsRestore, existing } = call.query;
      const { keyspaces } = call.view.store;
      const ended = endsRestore === undefined ? [] : parseKeyspaceList(endsRestore, keyspaces);
      const wanted = parseDefinitions(call.body);
      const libraries = await restoreLibraries(call, wanted.libraries, existing);
      const indexes: DefinitionOutcome[] = [];
      const aliases: DefinitionOutcome[] = [];
      for (const index of wanted.indexes ?? []) {
        const outcomes = await restoreIndex(call, index, judgeConflict(existing));
        indexes.push(outcomes.index);
        aliases.push(...outcomes.aliases);
      }
      const settings = await restoreSettings(call, wanted.settings ?? {}, existing);
      // Users are restored last, because that may revoke the caller's permissions.
      const users = await restoreUsers(wanted.users, call.view.resp.info.access, existing);
      if (ended.length > 0) await loads.restores.end(ended);
      const search = { ...(wanted.indexes && { indexes }), ...(aliases.length > 0 && { aliases }) };
      return { libraries, ...search, settings, users };
    },
  }),
];

/** Parses the request body. Throws BAD_REQUEST if it is invalid. */
function parseDefinitions(body: unknown): Definitions {
  const fix = `Send the response body of GET /v1/definitions.`;
  let parsed: unknown;
  try {
    parsed = JSON.parse(String(body));
  } catch (error) {
    throw badRequest(`the body is not JSON: ${messageOf(error)}`, fix);
  }
  if (Value.Check(Definitions, parsed)) return parsed;
  throw badRequest('the body must contain a list of users and a list of libraries', fix);
}

/** Whether this is the built-in user `default`, which nobody has redefined. */
function isBuiltIn(user: User): boolean {
  return user.name === DEFAULT_USER && rulesOf(user) === rulesOf(OPEN_USER);
}

/** Returns the verdict for a name that the cluster defines differently. */
function judgeConflict(policy: ExistingPolicy): DefinitionVerdict {
  if (policy === 'replace') return { result: 'written' };
  const why = 'the cluster has a different definition';
  return { result: policy === 'keep' ? 'kept' : 'refused', why };
}

/** Changes `written` outcomes to `refused` if the cluster-wide change failed. */
function finalizeOutcomes(outcomes: DefinitionOutcome[], reply: Reply): DefinitionOutcome[] {
  if (!isError(reply)) return outcomes;
  return outcomes.map((each) => {
    return each.result === 'written' ? { ...each, result: 'refused', why: reply.text } : each;
  });
}

async function restoreUsers(
  wanted: Definitions['users'],
  access: AccessControl,
  policy: ExistingPolicy,
): Promise<DefinitionOutcome[]> {
  const written: User[] = [];
  const outcomes = wanted.map(({ name, rules }): DefinitionOutcome => {
    try {
      if (hasSpace(name) || name.includes('\0')) throw new RuleError('its name contains a space');
      const user = parseUserRules(name, rules);
      const verdict = judgeUser(user, access, policy);
      if (verdict.result === 'written') written.push(user);
      return { name, ...verdict };
    } catch (error) {
      if (!(error instanceof RuleError)) throw error;
      return { name, result: 'refused', why: error.message };
    }
  });
  if (written.length === 0) return outcomes;
  return finalizeOutcomes(outcomes, changeReply(await access.replaceUsers(written)));
}

function judgeUser(user: User, access: AccessControl, policy: ExistingPolicy): DefinitionVerdict {
  const current = access.findUser(user.name);
  const unwritten = policy === 'keep' ? 'kept' : 'refused';
  if (policy !== 'replace' && access.isDeleted(user.name)) {
    return { result: unwritten, why: 'the cluster has deleted it' };
  }
  if (current === undefined || isBuiltIn(current)) return { result: 'written' };
  if (rulesOf(current) === rulesOf(user)) return { result: 'identical' };
  if (access.isConfigured(user.name)) {
    // Passwords are salted, so the same file gives other hashes in another cluster.
    if (rulesOf(current) === rulesOf({ ...user, secrets: current.secrets })) {
      return { result: 'kept', why: 'its password comes from the password-file or acl-file' };
    }
    return {
      result: unwritten,
      why: 'the password-file or acl-file gives it different permissions',
    };
  }
  if (user.name === DEFAULT_USER && user.isOn && user.isOpen && !access.initialAccount.user) {
    return { result: unwritten, why: 'it would open the cluster to clients without a password' };
  }
  return judgeConflict(policy);
}

async function restoreSettings(
  call: Call,
  wanted: Readonly<Record<string, string>>,
  policy: ExistingPolicy,
): Promise<DefinitionOutcome[]> {
  const outcomes: DefinitionOutcome[] = [];
  for (const [name, value] of Object.entries(wanted)) {
    const known = currentSettings(call).find((each) => each.name === name);
    let verdict: DefinitionVerdict = { result: 'written' };
    if (known?.source === 'cluster') {
      verdict = known.value === value ? { result: 'identical' } : judgeConflict(policy);
    }
    try {
      if (verdict.result === 'written') await changeSettings(call, { [name]: value });
    } catch (error) {
      verdict = { result: 'refused', why: messageOf(error) };
    }
    outcomes.push({ name, ...verdict });
  }
  return outcomes;
}

async function restoreLibraries(
  call: Call,
  wanted: readonly string[],
  policy: ExistingPolicy,
): Promise<DefinitionOutcome[]> {
  const currentByName = new Map(call.view.store.libraries.map((code) => [libraryName(code), code]));
  const written: Buffer[] = [];
  const outcomes = wanted.map((code): DefinitionOutcome => {
    const name = libraryName(code);
    const known = currentByName.get(name);
    if (known === code) return { name, result: 'identical' };
    const verdict: DefinitionVerdict =
      known === undefined ? { result: 'written' } : judgeConflict(policy);
    if (verdict.result === 'written') written.push(Buffer.from(code, 'latin1'));
    return { name, ...verdict };
  });
  if (written.length === 0) return outcomes;
  const words = ['FUNCTION', 'RESTORE', dumpOfLibraries(written), 'REPLACE'];
  return finalizeOutcomes(outcomes, await runAsCaller(call, words));
}
