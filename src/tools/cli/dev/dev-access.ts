// The nodes of `kvorum dev` ignore the settings in the environment, which may describe another
// node. The access rules are the exception, because ignoring them would leave the nodes open.

import { badOption } from '../../../base/errors.ts';
import { DEFAULT_USER } from '../../../parts/access/user.ts';
import { readConfiguration } from '../../config/node-config.ts';

interface DevAccess {
  /** The configured files as flags, so that the printed restart command includes them. */
  readonly flags: Readonly<Record<string, string | undefined>>;
  readonly password: string | undefined;
}

/** `config` is the path of --config. Rejects with BAD_OPTION. */
export async function readDevAccess(
  config: string | undefined,
  environment: NodeJS.ProcessEnv,
): Promise<DevAccess> {
  const tlsNames = Object.keys(environment).filter((name) => name.startsWith('KVORUM_TLS_'));
  if (tlsNames.length > 0) {
    const why = `kvorum dev cannot apply ${tlsNames.join(', ')}, and would serve without TLS`;
    throw badOption(why, 'Unset the TLS variables, or run the nodes with kvorum start.');
  }
  const { settings } = await readConfiguration({ config }, {});
  const { KVORUM_USER: user = DEFAULT_USER } = environment;
  // The same variables hold the login of the command line tools.
  const isOnlyLogin = user !== DEFAULT_USER || settings.has('password-file');
  return {
    flags: {
      'acl-file': environment.KVORUM_ACL_FILE,
      'cluster-secret-file': environment.KVORUM_CLUSTER_SECRET_FILE,
      'password-file': isOnlyLogin ? undefined : environment.KVORUM_PASSWORD_FILE,
    },
    password: isOnlyLogin ? undefined : environment.KVORUM_PASSWORD,
  };
}
