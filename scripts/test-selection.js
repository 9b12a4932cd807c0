// Divides a suite into parts. Its unit is the run: a test file, with a shape of cluster if the file
// takes a shape.

import { kindOf } from './test-files.js';

/** @typedef {{ file: string, shape?: string }} Run */

/**
 * Returns the part that `--part 2/5` or `--part=2/5` names, and the other arguments. Without the
 * option, the part is the whole suite.
 *
 * @param {string[]} allArgs
 */
export function takePart(allArgs) {
  const args = allArgs.flatMap((arg) => (arg.startsWith('--part=') ? arg.split('=') : arg));
  const at = args.indexOf('--part');
  if (at < 0) return { args, part: { number: 1, count: 1 } };
  const [, text = ''] = args.splice(at, 2);
  const [, number = 0, count = 0] = /^(\d+)\/(\d+)$/.exec(text)?.map(Number) ?? [];
  if (number >= 1 && number <= count) return { args, part: { number, count } };
  throw new Error(`--part must name one of several parts, such as 2/5, but is '${text}'.`);
}

/**
 * @param {string[]} files
 * @param {string[]} shapes
 * @returns {Run[]}
 */
export function listRuns(files, shapes) {
  const shaped = files.filter((file) => kindOf(file) === 'shaped');
  return [
    ...files.filter((file) => !shaped.includes(file)).map((file) => ({ file })),
    ...shapes.flatMap((shape) => shaped.map((file) => ({ file, shape }))),
  ];
}

/**
 * Deals the runs out in turn, so that each part gets its share of the slow folders.
 *
 * @param {Run[]} runs
 * @param {{ number: number, count: number }} part
 */
export function selectPart(runs, { number, count }) {
  return runs.filter((_, index) => index % count === number - 1);
}
