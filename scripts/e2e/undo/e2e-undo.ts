/** `npm run e2e -- undo [TRIPS [KILLS]]`: runs undo-load.ts, by default with 2,000 trips and 8 kills. */
import { undoLoad } from './undo-load.js';

const print = (line: string): boolean => process.stdout.write(`${line}\n`);
const [trips = 2_000, kills = 8] = process.argv.slice(2).map(Number);
if (!(Number.isInteger(trips) && trips > 0 && Number.isInteger(kills) && kills >= 0)) {
  process.stderr.write('undo: give a number of trips above 0, and a number of kills\n');
  process.exit(2);
}

const { wrong, counts } = await undoLoad(trips, kills, print);
for (const name of Object.keys(counts).sort()) print(`${String(counts[name]).padStart(6)} ${name}`);
print(wrong.length === 0 ? 'the ledger balances, but for steps that the runs name' : `WRONG\n${wrong.join('\n')}`);
process.exitCode = wrong.length === 0 ? 0 : 1;
