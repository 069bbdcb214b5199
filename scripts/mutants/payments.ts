import type { MutantList } from './mutant.js';
import { among } from './together.js';

const core = 'roles/scheduler/core';
const accounts = `${core}/tables/budgets/accounts.js`;
const ledger = `${core}/tables/budgets/budget-ledger.js`;
const payments = `${core}/tables/budgets/payments.js`;

/** The rules of budgets with `per`, and of steps and batches that pay. */
export const paymentMutants: readonly MutantList[] = [
  among(['flooding tenant'], "an account's limit holds", [
    `${core}/owner/budgets/account-lines.js`,
    'account.whole === undefined',
    'true',
  ]),
  among(['trial tenant'], 'a value has its own limits', [accounts, 'own?.rate ?? whole.rate', 'whole.rate']),
  among(['trial tenant'], 'own limits reach the backlog', [
    accounts,
    'account !== undefined && this.#follow(account, offset)',
    'false',
  ]),
  among(['flooding tenant'], 'values take turns', [
    `${core}/tables/apps/ready-queue.js`,
    'this.#listNext(runs, value, false);',
    'this.#listNext(runs, value, true);',
  ]),
  among(['throttled tenant'], "a value's throttle holds its runs", [
    `${core}/tables/budgets/throttles.js`,
    'app.throttles?.budget.size ? heldBy(route) : undefined',
    'undefined',
  ]),
  among(['throttled tenant'], "a value's throttle holds no other value", [
    ledger,
    'name + this.#state.accounts.hashOf(value)',
    'name',
  ]),
  among(['trial tenant', 'checkpoints', 'returning owner'], 'a checkpoint has own limits', [
    accounts,
    'this.setOwn(whole, value, saved.limits, 0, saved.version ?? 0);',
    ';',
  ]),
  among(['trial tenant', 'checkpoints', 'returning owner'], 'a checkpoint has what an account has spent', [
    accounts,
    'this.open(whole, value).restoreUse(saved);',
    ';',
  ]),
  among(['step uses'], 'a step waits for room', [
    `${core}/owner/budgets/payment-desk.js`,
    ' || !this.#turns.mayPay(app, lane, candidate)',
    '',
  ]),
  among(['step uses'], 'each try pays', [
    'worker/steps/core/beginnings.js',
    'each.payment === undefined',
    'each.payment === undefined && each.failedTries === 0',
  ]),
  among(['parallel steps'], 'a lease that pays for a step waits for room', [
    ledger,
    'if (step === undefined)',
    'if (true)',
  ]),
  among(['step uses', 'faults'], 'a payment ends with its lease', [payments, '--payment.leases > 0', 'true']),
  among(['step uses', 'returning owner'], 'a new owner counts payments', [
    payments,
    'this.#add(appId, name, given, this.#hold(charges, appendMs));',
    'if (this.#isOwner) this.#add(appId, name, given, this.#hold(charges, appendMs));',
  ]),
  among(['batch uses'], 'a batch pays', ['worker/batching.js', 'Object.keys(uses).length > 0', 'false']),
  among(['used'], 'a correction raises a cost', [payments, 'charge.budget.spend(more, appendMs);', ';']),
  among(['used'], 'a correction lowers a cost', [
    payments,
    'charge.budget.giveBack(-more, paidMs, this.#state.logClock.nowMs);',
    ';',
  ]),
  among(['used', 'steps'], 'a repeated correction changes nothing', [payments, 'before.set(name, cost);', '']),
].map((list) => ({ ...list, subject: 'payments' }));

/** Seeds rarely load a checkpoint while a step is at work, or end a lease in the turn of a withdrawal. */
export const rarePaymentMutants: MutantList = {
  subject: 'payments',
  simulation: 'payments-tests',
  seeds: 1,
  mutants: [
    {
      name: 'a checkpoint has the payments',
      edits: [[payments, 'yield { appId, name, payers: saved,', 'void { appId, name, payers: saved,']],
    },
    { name: 'a report does not overtake a withdrawal', edits: [[payments, 'payment.isWithdrawn === true', 'false']] },
    { name: 'a later owner knows of that withdrawal', edits: [[payments, 'this.#justEnded.set(', 'void (']] },
  ],
};
