// What nodes tell an operator about copied disks and about clusters at each other's addresses.

import { KvorumError } from '../../../base/errors.ts';
import { ADDRESS_NAME } from '../../../parts/storage/open-engine.ts';
import type { ConditionText } from '../conditions/condition.ts';

const CLONE =
  'to use copied disks as a separate cluster, stop them and run kvorum clone ' +
  '(docs/operating/backup.md)';

export function refusedCopyError(name: string, why: string): KvorumError {
  const fix =
    'To use copied disks as a separate cluster, run kvorum clone (docs/operating/backup.md). ' +
    `If this directory is to replace ${name}, stop the original, delete the file ` +
    `"${ADDRESS_NAME}" in the directory and in its subdirectories, and start it with the current ` +
    'addresses of the other members.';
  return new KvorumError('BAD_OPTION', `this data directory is a copy of ${name}: ${why}`, fix);
}

/** Why a lost node is refused, as the file `address` records it. */
export const DECLARED_LOST = 'its cluster has declared it lost';

export function lostNodeError(name: string): KvorumError {
  const fix =
    'Disable its service. To add it again, start it with --join and an empty data directory, and ' +
    'run kvorum data-center add. To read the writes that only this directory has, run kvorum ' +
    'clone on it (docs/operating/backup.md).';
  return new KvorumError('BAD_OPTION', `${name} may not run, because ${DECLARED_LOST}`, fix);
}

export function describeLoss(name: string): ConditionText {
  const advice = 'stop it, and start it with --join and an empty data directory';
  return { problem: `${name} serves no clients, because ${DECLARED_LOST}`, advice };
}

export function describeMove(name: string, why: string): ConditionText {
  const remedy =
    'start most members and give it their current addresses, or run kvorum clone with the ' +
    'survivors if most members are lost';
  return {
    problem: `${name} serves no clients, because it has a new address and may be a copy (${why})`,
    advice: `if it has moved, ${remedy}; ${CLONE}`,
  };
}

export function describeTwin(name: string, address: string): ConditionText {
  const cause = `the cluster reaches another process as ${name} at ${address}`;
  return {
    problem: `${name} serves no clients, because ${cause}`,
    advice: `stop the one that is a copy, and the other takes part; ${CLONE}`,
  };
}

export function describeTakenAddress(name: string, address: string): ConditionText {
  const cause = `another process answers at its address ${address}, as for a cloned machine`;
  return {
    problem: `${name} serves no clients, because ${cause}`,
    advice: `if it has moved, correct its address; ${CLONE}`,
  };
}

export function describeCopy(name: string, address: string): ConditionText {
  const problem = `a copy of the disk of ${name} was started at ${address}, and is refused`;
  return { problem, advice: CLONE };
}

export function describeUnlistedCluster(name: string, address: string): ConditionText {
  return {
    problem:
      `the node at ${address} belongs to a cluster with the same names but other addresses than ` +
      `the member list of ${name}, which refuses it`,
    advice:
      `if ${name} is a member of that cluster and has lost its disk, start it with --join; ` +
      'otherwise give one of them another address',
  };
}

export function describeLostAddress(name: string, address: string): ConditionText {
  return {
    problem: `a node of another cluster has the address of ${name}, ${address}`,
    advice:
      `start ${name} with its own data or at another address, or replace it ` +
      '(docs/operating/scale.md)',
  };
}

export function describeBranch(name: string, address: string): ConditionText {
  return {
    problem:
      `the node at ${address} has the same origin as ${name}, but one of the two has gone on ` +
      'with members at new addresses, so they refuse each other',
    advice:
      'stop the copies; a member that was left behind follows within 20 s, or else needs a list ' +
      'with the new addresses, or an empty directory and --join',
  };
}
