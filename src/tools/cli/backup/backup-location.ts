// The argument and options with which `kvorum backup` and `kvorum restore` name their storage.

import type { Command } from 'commander';
import { escapeControlsInLines } from '../../../base/byte-text.ts';
import { badOption } from '../../../base/errors.ts';
import type { BackupStore } from '../../admin/backup/backup-store.ts';
import { DirectoryStore } from '../../admin/backup/directory-store.ts';
import type { HttpFlags } from '../../admin/http-request.ts';
import type { S3Flags } from '../../admin/s3/s3-settings.ts';
import { parseTimeoutMs } from '../../config/node-setting.ts';
import { printNote } from '../terminal/output.ts';

export interface LocationFlags extends HttpFlags, S3Flags {}

export const S3_HELP =
  'For s3://, credentials are found as by the AWS command line: AWS_ACCESS_KEY_ID and\n' +
  'AWS_SECRET_ACCESS_KEY, a profile (AWS_PROFILE), or the role of the pod or instance.';

export function addLocationOptions(command: Command): Command {
  return command
    .option('--s3-endpoint <url>', 'S3-compatible server (default: AWS_ENDPOINT_URL, or AWS)')
    .option('--s3-region <name>', 'region of the bucket (default: AWS_REGION, or us-east-1)')
    .option('--s3-ca <file>', 'certificate authority of the storage (default: AWS_CA_BUNDLE)')
    .option('--s3-addressing <style>', 'path or virtual (default: path with an endpoint)');
}

/** Returns the store without accessing it. Rejects with BAD_OPTION. */
export async function openStore(location: string, flags: LocationFlags): Promise<BackupStore> {
  const [, scheme] = /^([a-z][a-z0-9+]+):\//i.exec(location) ?? [];
  if (scheme === undefined) {
    const { s3Endpoint, s3Region, s3Ca, s3Addressing } = flags;
    if ((s3Endpoint ?? s3Region ?? s3Ca ?? s3Addressing) === undefined) {
      return new DirectoryStore(location);
    }
    const why = `${location} is a local directory, to which the --s3 options do not apply`;
    throw badOption(why, 'Write s3://BUCKET/PREFIX.');
  }
  if (!/^s3:\/\//i.test(location)) {
    const fix = 'Give a directory, or s3://BUCKET/PREFIX with the server in --s3-endpoint.';
    throw badOption(`the location begins with "${scheme}:", and not with "s3://"`, fix);
  }
  // These modules load the AWS SDK, which no other command needs.
  const [{ resolveS3Settings }, { S3Client }, { S3Store }] = await Promise.all([
    import('../../admin/s3/s3-settings.ts'),
    import('../../admin/s3/s3-client.ts'),
    import('../../admin/backup/s3-store.ts'),
  ]);
  const settings = await resolveS3Settings(location, flags, process.env);
  const client = await S3Client.open(settings, { timeoutMs: parseTimeoutMs(flags.timeout) });
  return new S3Store(client, { notify: (text) => printNote(escapeControlsInLines(text)) });
}
