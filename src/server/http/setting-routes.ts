// Routes that show and change the settings of the cluster. They are the parameters of CONFIG SET
// (resp/session/shared-settings.ts), so a change runs that command with the caller's rights.

import type { FastifyInstance, FastifyRequest } from 'fastify';
import Type, { type Static } from 'typebox';
import { printable } from '../../base/byte-text.ts';
import { KvorumError } from '../../base/errors.ts';
import { listSettings } from '../resp/commands/config-commands.ts';
import { isError } from '../resp/protocol/reply.ts';
import { acceptJson, requireRunningNode } from './member-routes.ts';
import type { NodeView } from './node-view.ts';
import { problems } from './response-schemas.ts';
import { runAsCaller } from './run-as-caller.ts';

const PATH = '/v1/settings';
const tags = ['cluster'];

const SettingsResponse = Type.Object({
  settings: Type.Array(
    Type.Object({
      name: Type.String(),
      value: Type.String(),
      source: Type.Enum(['cluster', 'node'], {
        description: '`node`: the default or the configuration of this node, which nobody changed.',
      }),
      description: Type.String(),
    }),
  ),
});

export type SettingsResponse = Static<typeof SettingsResponse>;

export function addSettingRoutes(app: FastifyInstance, view: NodeView): void {
  const response = { 200: { description: 'The settings.', ...SettingsResponse } };
  const read = {
    ...{ operationId: 'listSettings', summary: 'List the settings of the cluster', tags },
    response: { ...response, ...problems({}) },
  };
  app.get(PATH, { schema: read }, async () => ({ settings: currentSettings(view) }));

  const write = {
    ...{ operationId: 'changeSettings', summary: 'Change settings on all nodes', tags },
    description: 'Nothing is changed if any value is invalid. A node that is down follows later.',
    body: Type.Record(Type.String(), Type.String({ maxLength: 1_000 }), { minProperties: 1 }),
    response: { ...response, ...problems({ 403: 'The user does not have permission.' }) },
  };
  app.register(async (api) => {
    acceptJson(api);
    api.patch<{ Body: Record<string, string> }>(PATH, { schema: write }, async (request) => {
      await changeSettings(request, view, request.body);
      return { settings: currentSettings(view) };
    });
  });
}

export function currentSettings(view: NodeView): SettingsResponse['settings'] {
  requireRunningNode(view);
  return listSettings({ server: view.resp.info, store: view.store });
}

/** Rejects with BAD_OPTION or NOT_PERMITTED. */
export async function changeSettings(
  request: FastifyRequest,
  view: NodeView,
  values: Readonly<Record<string, string>>,
): Promise<void> {
  const fix = 'Nothing was changed. kvorum settings lists the settings and their values.';
  const known = currentSettings(view).map(({ name }) => name);
  const reply = await runAsCaller(request, view, [
    ...['CONFIG', 'SET', ...Object.entries(values).flat()].map((word) => Buffer.from(word)),
  ]);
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
