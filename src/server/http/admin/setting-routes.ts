// Routes that show and change the settings of the cluster. They are the parameters of CONFIG SET
// (services/settings/shared-settings.ts), so a change runs that command with the caller's rights.

import Type from 'typebox';
import { printable } from '../../../base/byte-text.ts';
import { KvorumError } from '../../../base/errors.ts';
import { replyOf } from '../../../redis/commands/replies/error-replies.ts';
import { isError, type Reply } from '../../../redis/commands/replies/reply.ts';
import { listSettings } from '../../../redis/server-state/config-parameters.ts';
import { SettingsResponse } from '../../api/keyspaces.ts';
import { text } from '../../api/schema.ts';
import { type Call, route } from '../route.ts';
import { accountOf, addressesOf } from '../route-rights.ts';

export const SETTING_ROUTES = [
  route('GET /v1/settings', {
    id: 'listSettings',
    summary: 'List the settings of the cluster',
    returns: ['The settings.', SettingsResponse],
    run: (call) => ({ settings: currentSettings(call) }),
  }),
  route('PATCH /v1/settings', {
    id: 'changeSettings',
    summary: 'Change settings on all nodes',
    description: 'Nothing is changed if any value is invalid. A node that is down follows later.',
    body: Type.Record(text(), Type.String({ maxLength: 1_000 }), { minProperties: 1 }),
    returns: ['The settings.', SettingsResponse],
    problems: { 403: 'The user does not have permission.' },
    async run(call) {
      await changeSettings(call, call.body);
      return { settings: currentSettings(call) };
    },
  }),
];

export function currentSettings(call: Call): SettingsResponse['settings'] {
  call.requireNode();
  return listSettings({ server: call.view.resp.info, store: call.view.store });
}

/** Rejects with BAD_OPTION or NOT_PERMITTED. */
export async function changeSettings(
  call: Call,
  values: Readonly<Record<string, string>>,
): Promise<void> {
  const fix = 'Nothing was changed. kvorum settings lists the settings and their values.';
  const known = currentSettings(call).map(({ name }) => name);
  const reply = await runAsCaller(call, ['CONFIG', 'SET', ...Object.entries(values).flat()]);
  if (!isError(reply)) return;
  const unknown = Object.keys(values).find((name) => !known.includes(name));
  if (reply.text.startsWith('NOPERM')) throw new KvorumError('NOT_PERMITTED', reply.text, fix);
  const why =
    unknown !== undefined && /Unknown option|immutable/.test(reply.text)
      ? `"${printable(Buffer.from(unknown))}" is not a setting of the cluster`
      : reply.text.replace(
          /^ERR (CONFIG SET failed \(possibly related to argument (.*)\) -)?/,
          '$2',
        );
  throw new KvorumError('BAD_OPTION', why, fix);
}

/** Runs a Redis command with the rights of the caller. */
export async function runAsCaller(
  { request, view }: Call,
  words: readonly (string | Buffer)[],
): Promise<Reply> {
  const session = view.resp.openHttpSession({
    account: accountOf(request),
    ...addressesOf(request),
  });
  try {
    const [reply] = await session.run([words.map((word) => Buffer.from(word))]);
    return reply ?? replyOf('CLOSED', 'the command was not run');
  } finally {
    session.end();
  }
}
