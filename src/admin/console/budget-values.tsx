import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { Action } from './actions.js';
import { get, pathOf } from './api.js';
import { BudgetBadge, usageColumns } from './budget-columns.js';
import { LimitsDialog } from './budget-dialog.js';
import type { Budget, BudgetValuePage } from './generated/api.js';
import { ActionButton, Answer, type Column, List } from './list.js';
import { pauseByCost, useLoaded } from './loading.js';
import { plainText } from './plain-text.js';
import { may } from './rights.js';
import { text } from './texts.js';

const pageSize = '20';

/** One value that was looked up, or a page of the list. */
type Shown = { readonly for: string } | { readonly after?: string };

const columns: readonly Column<Budget>[] = [
  {
    title: 'labelValue',
    cell: (value) => (
      <span>
        {plainText(value.for!)} <BudgetBadge of={value} />
      </span>
    ),
  },
  ...usageColumns,
];

interface BudgetValuesProps {
  readonly app: string;
  /** A budget with `per`. */
  readonly of: Budget;
  /** Lists the values that wait instead. */
  readonly waiting: boolean;
  readonly onClose: () => void;
}

/** Lists the values of a budget that have limits of their own, and looks up any other. */
export function BudgetValues({ app, of: { name, per }, waiting, onClose }: BudgetValuesProps): VNode {
  const [shown, setShown] = useState<Shown>({});
  const [typed, setTyped] = useState('');
  const [edited, setEdited] = useState<Budget | 'new'>();
  const parts = ['apps', app, 'budgets', name];
  const loaded = useLoaded(JSON.stringify(shown), pauseByCost, async (signal): Promise<BudgetValuePage> => {
    if ('for' in shown) return { values: [await get<Budget>(pathOf(parts, shown), signal)], next: null };
    return get(
      pathOf([...parts, 'values'], { after: shown.after, limit: pageSize, waiting: waiting ? 'true' : '' }),
      signal,
    );
  });
  const reset: Action<Budget> = {
    name: 'removeOwnLimits',
    question: 'removeOwnLimitsSure',
    applies: ({ own }) => own !== undefined,
    perform: (value, send) => send('DELETE', pathOf(parts, { for: value.for, expectedVersion: String(value.version) })),
  };
  const buttons = (value: Budget): VNode => (
    <>
      <button type="button" onClick={() => setEdited(value)}>
        {text('edit')}
      </button>
      <ActionButton action={reset} row={value} name={value.for!} onDone={loaded.reload} />
    </>
  );
  const lookUp = (event: Event): void => {
    event.preventDefault();
    setShown(typed.trim() === '' ? {} : { for: typed.trim() });
  };
  const closeDialog = (): void => {
    setEdited(undefined);
    loaded.reload();
  };
  const title = text('valuesOf', plainText(name));
  const mayChange = may('manage', app);
  return (
    <section class="budget-values" aria-label={title}>
      <header class="subtitle">
        <h3>{title}</h3>
        <button type="button" onClick={onClose}>
          {text('close')}
        </button>
      </header>
      <p class="quiet">{text(waiting ? 'waitingValuesNote' : 'valuesNote', plainText(per!))}</p>
      <form class="filters" onSubmit={lookUp}>
        <input
          type="search"
          aria-label={text('labelValue')}
          placeholder={text('labelValue')}
          value={typed}
          onInput={(event) => setTyped(event.currentTarget.value)}
        />
        <button type="submit">{text('lookUp')}</button>
        {mayChange && (
          <button type="button" onClick={() => setEdited('new')}>
            {text('newOwnLimits')}
          </button>
        )}
      </form>
      <Answer
        of={loaded}
        show={({ values, next }) => (
          <>
            <List
              key={JSON.stringify(shown)}
              rows={values}
              nameOf={(value) => value.for!}
              empty={waiting ? 'noWaitingValues' : 'noOwnValues'}
              columns={columns}
              {...(mayChange && { buttons })}
            />
            <div class="pages">
              {Object.keys(shown).length > 0 && (
                <button type="button" onClick={() => setShown({})}>
                  {text('for' in shown ? 'allOwnValues' : 'firstPage')}
                </button>
              )}
              {next !== null && (
                <button type="button" onClick={() => setShown({ after: next })}>
                  {text('nextPage')}
                </button>
              )}
            </div>
          </>
        )}
      />
      {edited && (
        <OwnLimitsDialog parts={parts} name={name} of={edited === 'new' ? undefined : edited} onClose={closeDialog} />
      )}
    </section>
  );
}

interface OwnLimitsDialogProps {
  /** The path of the budget. */
  readonly parts: readonly string[];
  readonly name: string;
  /** Undefined until the user has typed a value. */
  readonly of: Budget | undefined;
  readonly onClose: () => void;
}

function OwnLimitsDialog({ parts, name, of, onClose }: OwnLimitsDialogProps): VNode {
  const [typed, setTyped] = useState(of?.for ?? '');
  const value = of?.for ?? typed.trim();
  // The input's pattern refuses a blank value, for which `pathOf` would name the whole budget.
  const path = pathOf(parts, { for: value });
  return (
    <LimitsDialog {...{ of, path, onClose }} title={text('ownLimitsOf', plainText(name))} name={value} isOfValue>
      <label>
        {text('labelValue')}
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
