/** How many of `all` random cases or seeds a test draws: a tenth in the quick suite, and otherwise all. */
export function cases(all: number): number {
  return process.env['TEST_CASES'] === 'few' ? Math.ceil(all / 10) : all;
}
