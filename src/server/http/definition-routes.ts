// Routes through which `kvorum backup` saves and `kvorum restore` restores the cluster's users,
// function libraries and settings. Names, rules and code are byte strings, with one character per
// byte.

import type { FastifyInstance, FastifyRequest } from 'fastify';
import Type, { type Static } from 'typebox';
import { Value } from 'typebox/value';
import { DEFAULT_USER, OPEN_USER, rulesOf, type User } from '../../access/user.ts';
import { hasSpace, parseUserRules, RuleError } from '../../access/user-rules.ts';
import { messageOf } from '../../base/errors.ts';
import { dumpOfLibraries } from '../../rdb/dump.ts';
import type { AccessControl } from '../access/access-control.ts';
import { changeReply } from '../resp/protocol/error-replies.ts';
import { isError, type Reply } from '../resp/protocol/reply.ts';
import { libraryName } from '../resp/scripts/library-name.ts';
import type { NodeView } from './node-view.ts';
import { badRequest, notReady, ProblemError } from './problem.ts';
import { problems, SERIALIZE_UNCHANGED } from './response-schemas.ts';
import { runAsCaller } from './run-as-caller.ts';
import { changeSettings, currentSettings } from './setting-routes.ts';

const PATH = '/v1/definitions';
const TAGS = ['backup'];
/** Users and libraries take at most 256 KiB each, and JSON may need six characters per byte. */
const BODY_BYTES_MAX = 4 * 1024 * 1024;

const Bytes = Type.String({ pattern: '^[\\u0000-\\u00ff]*$' });
const Definitions = Type.Object({
  users: Type.Array(Type.Object({ name: Bytes, rules: Bytes }), {
    description:
      'Users with their rules, as in ACL LIST. The built-in passwordless user is ' + 'omitted.',
  }),
  libraries: Type.Array(Bytes, { description: 'The code of each function library.' }),
  settings: Type.Optional(
    Type.Record(Type.String(), Type.String(), {
      description: 'The settings that commands have changed.',
    }),
  ),
});

const RestoreQuery = Type.Object(
  {
    existing: Type.Enum(['refuse', 'keep', 'replace'], {
      description: 'What happens if the cluster defines the same name differently.',
    }),
  },
  { additionalProperties: false },
);

const Outcome = Type.Object({
  name: Type.String(),
  result: Type.Enum(['written', 'identical', 'kept', 'refused']),
  why: Type.Optional(Type.String({ description: 'Why the definition was kept or refused.' })),
});
const Outcomes = Type.Object({
  users: Type.Array(Outcome),
  libraries: Type.Array(Outcome),
  settings: Type.Optional(Type.Array(Outcome)),
});

export type Definitions = Static<typeof Definitions>;
export type DefinitionOutcome = Static<typeof Outcome>;
export type DefinitionOutcomes = Static<typeof Outcomes>;
export type ExistingPolicy = Static<typeof RestoreQuery>['existing'];

type Verdict = Omit<DefinitionOutcome, 'name'>;

export function addDefinitionRoutes(app: FastifyInstance, view: NodeView): void {
  const { access } = view.resp.info;
  const read = {
    operationId: 'getDefinitions',
    summary: 'Get the users, function libraries and settings for a backup',
    tags: TAGS,
    response: {
      200: { description: 'The definitions, with password hashes.', ...Definitions },
      ...problems({}),
    },
  };
  app.get(PATH, { schema: read, config: { isLogged: true } }, async (): Promise<Definitions> => {
    rejectWhileStarting(view);
    const users = access.users.filter((user) => !isBuiltIn(user));
    const changed = currentSettings(view).filter(({ source }) => source === 'cluster');
    return {
      users: users.map((user) => ({ name: user.name, rules: rulesOf(user) })),
      libraries: [...view.store.libraries],
      settings: Object.fromEntries(changed.map(({ name, value }) => [name, value])),
    };
  });

  const write = {
    operationId: 'restoreDefinitions',
    summary: 'Restore users, function libraries and settings from a backup',
    description: 'Nothing is deleted. The request is safe to retry.',
    tags: TAGS,
    querystring: RestoreQuery,
    body: { content: { 'application/json': { schema: Definitions } } },
    response: {
      200: { description: 'The outcome for each definition.', ...Outcomes },
      ...problems({ 403: 'The request came from a web page.' }),
    },
  };
  const options = { schema: write, bodyLimit: BODY_BYTES_MAX, ...SERIALIZE_UNCHANGED };
  app.post<{ Querystring: Static<typeof RestoreQuery> }>(
    PATH,
    options,
    async (request): Promise<DefinitionOutcomes> => {
      rejectWhileStarting(view);
      const { query } = request;
      const wanted = parseDefinitions(request.body);
      const run = (words: readonly Buffer[]) => runAsCaller(request, view, words);
      const current = view.store.libraries;
      // Users are restored last, because that may revoke the caller's permissions.
      const libraries = await restoreLibraries(wanted.libraries, current, query.existing, run);
      const settings = await restoreSettings(request, view, wanted.settings ?? {}, query.existing);
      return {
        libraries,
        settings,
        users: await restoreUsers(wanted.users, access, query.existing),
      };
    },
  );
}

function rejectWhileStarting(view: NodeView): void {
  if (view.running() === undefined) throw new ProblemError(notReady(view.stage()));
}

/** Parses the request body. Throws BAD_REQUEST if it is invalid. */
function parseDefinitions(body: unknown): Definitions {
  const fix = `Send the response body of GET ${PATH}.`;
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
function judgeConflict(policy: ExistingPolicy): Verdict {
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

function judgeUser(user: User, access: AccessControl, policy: ExistingPolicy): Verdict {
  const current = access.findUser(user.name);
  if (current === undefined || isBuiltIn(current)) return { result: 'written' };
  if (rulesOf(current) === rulesOf(user)) return { result: 'identical' };
  const unwritten = policy === 'keep' ? 'kept' : 'refused';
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
  request: FastifyRequest,
  view: NodeView,
  wanted: Readonly<Record<string, string>>,
  policy: ExistingPolicy,
): Promise<DefinitionOutcome[]> {
  const outcomes: DefinitionOutcome[] = [];
  for (const [name, value] of Object.entries(wanted)) {
    const known = currentSettings(view).find((each) => each.name === name);
    let verdict: Verdict = { result: 'written' };
    if (known?.source === 'cluster') {
      verdict = known.value === value ? { result: 'identical' } : judgeConflict(policy);
    }
    try {
      if (verdict.result === 'written') await changeSettings(request, view, { [name]: value });
    } catch (error) {
      verdict = { result: 'refused', why: messageOf(error) };
    }
    outcomes.push({ name, ...verdict });
  }
  return outcomes;
}

async function restoreLibraries(
  wanted: readonly string[],
  current: readonly string[],
  policy: ExistingPolicy,
  run: (words: readonly Buffer[]) => Promise<Reply>,
): Promise<DefinitionOutcome[]> {
  const currentByName = new Map(current.map((code) => [libraryName(code), code]));
  const written: Buffer[] = [];
  const outcomes = wanted.map((code): DefinitionOutcome => {
    const name = libraryName(code);
    const known = currentByName.get(name);
    if (known === code) return { name, result: 'identical' };
    const verdict: Verdict = known === undefined ? { result: 'written' } : judgeConflict(policy);
    if (verdict.result === 'written') written.push(Buffer.from(code, 'latin1'));
    return { name, ...verdict };
  });
  if (written.length === 0) return outcomes;
  const words = ['FUNCTION', 'RESTORE', dumpOfLibraries(written), 'REPLACE'];
  return finalizeOutcomes(outcomes, await run(words.map((word) => Buffer.from(word))));
}
