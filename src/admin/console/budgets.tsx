import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { Action } from './actions.js';
import { get, pathOf } from './api.js';
import { BudgetBadge, usageColumns } from './budget-columns.js';
import { LimitsDialog } from './budget-dialog.js';
import { BudgetValues } from './budget-values.js';
import type { Budget, BudgetList } from './generated/api.js';
import { ActionButton, Answer, type Column, List } from './list.js';
import { useLoaded } from './loading.js';
import { plainText } from './plain-text.js';
import { count } from './quantities.js';
import { may } from './rights.js';
import { text } from './texts.js';
import { Throttles } from './throttles.js';

const refreshMs = 2_000;

const namedMax = 5;
const namesOf = (values: readonly string[]): string =>
  `${values.slice(0, namedMax).map(plainText).join(text('listComma'))}${values.length > namedMax ? ' …' : ''}`;

const budgetPath = (app: string, name: string): string => pathOf(['apps', app, 'budgets', name]);

/** The page with the budgets of an app, their use, and its throttles. */
export function Budgets({ app }: { app: string }): VNode {
  const [edited, setEdited] = useState<Budget | 'new'>();
  const [opened, setOpened] = useState<{ readonly name: string; readonly waiting: boolean }>();
  const path = pathOf(['apps', app, 'budgets']);
  const loaded = useLoaded(path, refreshMs, async (signal) => (await get<BudgetList>(path, signal)).budgets);
  const remove: Action<Budget> = {
    name: 'remove',
    question: 'removeBudgetSure',
    applies: () => true,
    perform: ({ name, version }, send) => send('DELETE', `${budgetPath(app, name)}?expectedVersion=${version}`),
  };
  const buttons = (budget: Budget): VNode => (
    <>
      <button type="button" onClick={() => setEdited(budget)}>
        {text('edit')}
      </button>
      <ActionButton action={remove} row={budget} name={budget.name} onDone={loaded.reload} />
    </>
  );
  const close = (): void => {
    setEdited(undefined);
    loaded.reload();
  };
  const opener = ({ name }: Budget, waiting: boolean, title: string): VNode => (
    <button
      type="button"
      class="opener"
      aria-expanded={name === opened?.name && waiting === opened.waiting}
      onClick={() => setOpened({ name, waiting })}
    >
      {title}
    </button>
  );
  const nameColumn: Column<Budget> = {
    title: 'name',
    cell: (budget) => (
      <span>
        {plainText(budget.name)} <BudgetBadge of={budget} />
        {budget.per !== undefined && (
          <span class="row">
            <span class="quiet">{text('perLabel', plainText(budget.per))}</span>
            {opener(budget, false, text('budgetValues', count(budget.ownValues!)))}
            {budget.waitingValues && opener(budget, true, text('valuesWaiting', namesOf(budget.waitingValues)))}
          </span>
        )}
      </span>
    ),
  };
  const open = loaded.value?.find(({ name, per }) => name === opened?.name && per !== undefined);
  const mayChange = may('manage', app);
  return (
    <div class="settings">
      <header class="subtitle">
        <h2>{text('budgets')}</h2>
        {mayChange && (
          <button type="button" onClick={() => setEdited('new')}>
            {text('newBudget')}
          </button>
        )}
      </header>
      <Answer
        of={loaded}
        show={(budgets) => (
          <List
            rows={budgets}
            nameOf={({ name }) => name}
            empty="noBudgets"
            columns={[nameColumn, ...usageColumns]}
            {...(mayChange && { buttons })}
          />
        )}
      />
      {open && (
        <BudgetValues
          key={JSON.stringify(opened)}
          app={app}
          of={open}
          waiting={opened!.waiting}
          onClose={() => setOpened(undefined)}
        />
      )}
      {edited && <BudgetDialog app={app} of={edited === 'new' ? undefined : edited} onClose={close} />}
      <Throttles app={app} />
    </div>
  );
}

function BudgetDialog({ app, of, onClose }: { app: string; of: Budget | undefined; onClose: () => void }): VNode {
  const [typed, setTyped] = useState(of?.name ?? '');
  const name = of?.name ?? typed.trim();
  const title = of === undefined ? text('newBudget') : text('editJob', name);
  return (
    <LimitsDialog {...{ title, of, name, onClose }} path={budgetPath(app, name)}>
      <label>
        {text('name')}
        <input
          required
          pattern=".*\S.*"
          disabled={of !== undefined}
          value={typed}
          onInput={(event) => setTyped(event.currentTarget.value)}
        />
      </label>
    </LimitsDialog>
  );
}
