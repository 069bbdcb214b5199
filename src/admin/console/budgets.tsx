import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { Action } from './actions.js';
import { get, pathOf, send } from './api.js';
import { Load } from './cluster.js';
import { Dialog, FormEnd } from './dialog.js';
import type { Budget, BudgetList } from './generated/api.js';
import { ActionButton, Answer, type Column, List } from './list.js';
import { useLoaded } from './loading.js';
import { plainText } from './plain-text.js';
import { count } from './quantities.js';
import { may } from './rights.js';
import { SettingField } from './setting-field.js';
import { budgetLimits, fieldsOf, parseField } from './settings.js';
import { text } from './texts.js';
import { timeText } from './time-text.js';
import { durationText } from './times.js';

const refreshMs = 2_000;
const limitNames = ['rate', 'concurrency'] as const;

/** The name is empty for a new budget. */
type Edited = Pick<Budget, 'name' | (typeof limitNames)[number]>;

const budgetPath = (app: string, name: string): string => pathOf(['apps', app, 'budgets', name]);

const columns: readonly Column<Budget>[] = [
  {
    title: 'name',
    cell: ({ name, throttledUntil }) => (
      <span>
        {plainText(name)}{' '}
        {throttledUntil && (
          <span class="state waiting" title={`${text('throttledUntil')} ${timeText(throttledUntil)}`}>
            {text('throttled')}
          </span>
        )}
      </span>
    ),
  },
  {
    title: 'budgetRate',
    cell: ({ rate, spent }) =>
      rate && (
        <span>
          <Load title="budgetRate" used={spent} of={rate.count} />{' '}
          <span class="quiet id">{text('perPeriod', durationText(rate.perMs))}</span>
        </span>
      ),
  },
  {
    title: 'budgetConcurrency',
    cell: ({ concurrency, inUse }) =>
      concurrency === undefined ? count(inUse) : <Load title="budgetConcurrency" used={inUse} of={concurrency} />,
  },
  {
    title: 'waitingRuns',
    cell: ({ waiting }) => <span class={waiting ? 'count waiting' : 'quiet'}>{count(waiting)}</span>,
  },
];

/** The budgets of an app, with their use. */
export function Budgets({ app }: { app: string }): VNode {
  const [edited, setEdited] = useState<Edited>();
  const path = pathOf(['apps', app, 'budgets']);
  const loaded = useLoaded(path, refreshMs, async (signal) => (await get<BudgetList>(path, signal)).budgets);
  const remove: Action<Budget> = {
    name: 'remove',
    question: 'removeBudgetSure',
    applies: () => true,
    perform: ({ name }) => send('DELETE', budgetPath(app, name)),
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
  const mayChange = may('manage', app);
  return (
    <>
      <header class="subtitle">
        <h2>{text('budgets')}</h2>
        {mayChange && (
          <button type="button" onClick={() => setEdited({ name: '' })}>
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
            columns={columns}
            {...(mayChange && { buttons })}
          />
        )}
      />
      {edited && <BudgetDialog app={app} of={edited} taken={loaded.value ?? []} onClose={close} />}
    </>
  );
}

interface BudgetDialogProps {
  readonly app: string;
  readonly of: Edited;
  /** The app's budgets. */
  readonly taken: readonly Budget[];
  readonly onClose: () => void;
}

function BudgetDialog({ app, of, taken, onClose }: BudgetDialogProps): VNode {
  const [name, setName] = useState(of.name);
  const [fields, setFields] = useState(fieldsOf(of));
  const [problem, setProblem] = useState('');
  const isNew = of.name === '';
  const store = async (): Promise<void> => {
    const stored = isNew ? name.trim() : name;
    if (isNew && taken.some((budget) => budget.name === stored)) throw new Error(text('budgetExists', stored));
    const limits = limitNames.map((each) => [each, parseField(each, fields[each], budgetLimits[each])]);
    if (limits.every(([, value]) => !value)) throw new Error(text('budgetNeedsLimit'));
    await send('PUT', budgetPath(app, stored), Object.fromEntries(limits));
  };
  const save = (event: Event): void => {
    event.preventDefault();
    store().then(onClose, (error: Error) => setProblem(error.message));
  };
  return (
    <Dialog title={isNew ? text('newBudget') : text('editJob', name)} onClose={onClose}>
      <form class="stack" onSubmit={save}>
        <label>
          {text('name')}
          <input
            required
            pattern=".*\S.*"
            disabled={!isNew}
            value={name}
            onInput={(event) => setName(event.currentTarget.value)}
          />
        </label>
        {limitNames.map((each) => (
          <SettingField
            key={each}
            name={each}
            setting={budgetLimits[each]}
            value={fields[each]}
            onChange={(value) => setFields({ ...fields, [each]: value })}
          />
        ))}
        <p class="quiet">{text('budgetNote')}</p>
        <FormEnd problem={problem} onClose={onClose}>
          <button type="submit" class="main">
            {text('save')}
          </button>
        </FormEnd>
      </form>
    </Dialog>
  );
}
