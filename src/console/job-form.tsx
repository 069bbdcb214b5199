import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { ApiError, get, pathOf, send } from './api.js';
import { Fires } from './fires.js';
import { jsonText, parseJson } from './json.js';
import { Answer } from './list.js';
import { useLoaded } from './loading.js';
import type { AppStats, Job } from './model.js';
import { attempt } from './notices.js';
import { go, linkTo } from './router.js';
import { type TextKey, text } from './texts.js';
import { durationText, parseDuration } from './times.js';

/** The form's raw input. An empty string selects the default. */
interface Fields {
  readonly app: string;
  readonly name: string;
  readonly processor: string;
  readonly cron: string;
  readonly zone: string;
  readonly dialect: string;
  readonly arguments: string;
  readonly attemptsMax: string;
  readonly delays: string;
  readonly timeout: string;
  readonly priority: string;
}

const noFields: Fields = {
  ...{ app: '', name: '', processor: '', cron: '', zone: '', dialect: 'cron', arguments: '' },
  ...{ attemptsMax: '', delays: '', timeout: '', priority: '0' },
};

function fieldsOf(job: Job): Fields {
  return {
    app: job.app,
    name: job.name,
    processor: job.processor,
    cron: job.cron ?? '',
    zone: job.zone ?? '',
    dialect: job.dialect === 'quartz' ? 'quartz' : 'cron',
    arguments: job.arguments === null ? '' : jsonText(job.arguments, 2),
    attemptsMax: String(job.attemptsMax || ''),
    delays: job.delaysMs.map(durationText).join(', '),
    timeout: job.timeoutMs === null ? '' : durationText(job.timeoutMs),
    priority: String(job.priority),
  };
}

const numberOf = (given: string): number | null => (given.trim() === '' ? null : Number(given));

function argumentsOf(given: string): unknown {
  if (given.trim() === '') return null;
  try {
    return parseJson(given);
  } catch (error) {
    throw new Error(text('badJson', (error as Error).message));
  }
}

/** Builds the request body from the fields that differ from `before`. A null value restores the default. */
function settingsOf(fields: Fields, before: Fields): Record<string, unknown> {
  const all: Partial<Record<keyof Fields, () => Record<string, unknown>>> = {
    processor: () => ({ processor: fields.processor }),
    cron: () => ({ cron: fields.cron.trim() || null }),
    zone: () => ({ zone: fields.zone.trim() || null }),
    dialect: () => ({ dialect: fields.dialect }),
    arguments: () => ({ arguments: argumentsOf(fields.arguments) }),
    attemptsMax: () => ({ attemptsMax: numberOf(fields.attemptsMax) }),
    delays: () => ({ delaysMs: fields.delays.trim() === '' ? null : fields.delays.split(',').map(parseDuration) }),
    timeout: () => ({ timeoutMs: fields.timeout.trim() === '' ? null : parseDuration(fields.timeout) }),
    priority: () => ({ priority: Number(fields.priority) }),
  };
  const changed = (Object.keys(all) as (keyof Fields)[]).filter((name) => fields[name] !== before[name]);
  return Object.assign({}, ...changed.map((name) => all[name]!()));
}

/** The form for editing a job. Loads the job only once, so that a refresh can't overwrite the user's input. */
export function EditJob({ app, name }: { app: string; name: string }): VNode {
  const path = pathOf(['apps', app, 'jobs', name]);
  const loaded = useLoaded(
    path,
    1_000,
    (signal) => get<Job>(path, signal),
    () => true,
  );
  return <Answer of={loaded} show={(job) => <JobForm job={job} app={app} />} />;
}

/** Creates a job, or changes `job`. */
export function JobForm({ app, job }: { app: string; job?: Job }): VNode {
  const before = job === undefined ? { ...noFields, app } : fieldsOf(job);
  const [fields, setFields] = useState(before);
  const [isPaused, setPaused] = useState(false);
  const save = async (event: Event): Promise<void> => {
    event.preventDefault();
    const path = pathOf(['apps', fields.app, 'jobs', fields.name]);
    const saved = await attempt(() => {
      const settings = settingsOf(fields, before);
      // `expectedVersion` makes the server reject the write if someone else has saved the job in the meantime.
      if (job !== undefined) return send<Job>('PATCH', path, { ...settings, expectedVersion: job.version });
      return send<Job>('PUT', path, { ...settings, paused: isPaused, expectedVersion: 0 }).catch((error: unknown) => {
        throw error instanceof ApiError && error.status === 409 ? new Error(text('exists', fields.name)) : error;
      });
    });
    if (saved !== undefined) go(['apps', saved.app, 'jobs', saved.name]);
  };

  const field = (name: keyof Fields, title: TextKey, more: Record<string, unknown> = {}): VNode => (
    <label>
      {text(title)}
      <input
        name={name}
        value={fields[name]}
        onInput={(event) => setFields({ ...fields, [name]: event.currentTarget.value })}
        autocomplete="off"
        {...more}
      />
    </label>
  );
  return (
    <form class="job-form" onSubmit={save}>
      <header class="title">
        <h1>{job === undefined ? text('newJob') : text('editJob', job.name)}</h1>
      </header>
      <div class="fields">
        {field('app', 'app', { required: true, disabled: app !== '', autofocus: app === '' })}
        {field('name', 'name', { required: true, disabled: job !== undefined, autofocus: app !== '' })}
        {field('processor', 'processor', { required: true, list: 'processors' })}
        <Processors app={app} />
      </div>
      <div class="fields">
        {field('cron', 'cron', { placeholder: '0 3 * * *', class: 'code' })}
        {field('zone', 'zone', { placeholder: 'UTC', list: 'zones' })}
        <datalist id="zones">
          {Intl.supportedValuesOf('timeZone').map((zone) => (
            <option key={zone} value={zone} />
          ))}
        </datalist>
        <label>
          {text('dialect')}
          <select
            name="dialect"
            value={fields.dialect}
            onChange={(event) => setFields({ ...fields, dialect: event.currentTarget.value })}
          >
            <option value="cron">cron</option>
            <option value="quartz">Quartz</option>
          </select>
        </label>
      </div>
      <Fires cron={fields.cron.trim()} zone={fields.zone.trim()} dialect={fields.dialect} />
      <label>
        {text('arguments')}
        <textarea
          name="arguments"
          rows={6}
          spellcheck={false}
          placeholder="{ }"
          value={fields.arguments}
          onInput={(event) => setFields({ ...fields, arguments: event.currentTarget.value })}
        />
      </label>
      <div class="fields">
        {field('attemptsMax', 'attemptsMax', { type: 'number', min: 1, max: 100, placeholder: '14' })}
        {field('delays', 'delays', { placeholder: text('delaysNote') })}
        {field('timeout', 'timeout', { placeholder: text('noTimeout') })}
        {field('priority', 'priority', { type: 'number', min: 0, max: 9, required: true })}
      </div>
      <div class="row end">
        {job === undefined && (
          <label class="switch">
            <input type="checkbox" checked={isPaused} onChange={() => setPaused(!isPaused)} />
            {text('startPaused')}
          </label>
        )}
        <span class="gap" />
        <a class="button" href={app === '' ? '#/' : linkTo(['apps', app, 'jobs'])}>
          {text('back')}
        </a>
        <button type="submit" class="main">
          {text('save')}
        </button>
      </div>
    </form>
  );
}

/** Suggests the processors of the workers that are connected now. */
function Processors({ app }: { app: string }): VNode {
  const path = pathOf(['apps', app]);
  const { value } = useLoaded(
    path,
    10_000,
    async (signal) => (app === '' ? [] : (await get<AppStats>(path, signal)).workers),
    () => true,
  );
  const names = new Set(value?.flatMap(({ processors }) => processors));
  return (
    <datalist id="processors">
      {[...names].map((name) => (
        <option key={name} value={name} />
      ))}
    </datalist>
  );
}
