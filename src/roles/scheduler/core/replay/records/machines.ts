import type { ShardState } from '../../tables/shard-state.js';
import { AppMachine } from '../apps/app-machine.js';
import { CallMachine } from '../creation/call-machine.js';
import { RunCreator } from '../creation/run-creator.js';
import { Eraser } from '../erasure/eraser.js';
import { BatchMachine } from '../jobs/batch-machine.js';
import { JobMachine } from '../jobs/job-machine.js';
import { RunMachine } from '../runs/run-machine.js';
import { SignalMachine, type Submit } from '../steps/signals.js';
import type { DecisionTarget } from './settling.js';

/** What the effect of a record acts on: a shard's state, and the machines that change it. */
export class Machines {
  readonly state: ShardState;
  readonly runs: RunMachine;
  readonly signals: SignalMachine;
  readonly creator: RunCreator;
  readonly jobs: JobMachine;
  readonly batches: BatchMachine;
  readonly apps: AppMachine;
  readonly calls: CallMachine;
  readonly eraser: Eraser;
  readonly target: DecisionTarget = { decidedRun: -1, decidedJob: undefined, isPayment: false };

  constructor(state: ShardState) {
    const submit: Submit = (offset, value, appendMs) => void this.creator.submitted({ offset, value }, appendMs);
    this.state = state;
    this.runs = new RunMachine(state, submit);
    this.signals = new SignalMachine(state, this.runs.steps, submit);
    this.creator = new RunCreator(state, this.runs);
    this.jobs = new JobMachine(state, this.runs, this.creator);
    this.batches = new BatchMachine(state, this.jobs);
    this.apps = new AppMachine(state, this.runs, this.jobs);
    this.calls = new CallMachine(state, this.runs, this.creator);
    this.eraser = new Eraser(state, this.runs);
  }
}
