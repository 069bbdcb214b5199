/**
 * The load of the produce benchmark, the same for taskd and its peers. Each call sends one batch.
 *
 * The first phase keeps `inFlight` calls running for `seconds`, after a warm-up, and measures the throughput. With more
 * than one call in flight, a second phase sends calls on a schedule at half of that rate, whether earlier ones were
 * answered or not. Latency counts from the scheduled time, so a stall affects every call that was due during it. With
 * one call in flight, latency is measured in the first phase. scripts/peers/kafka/KafkaLoad.java is the same in Java.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { closedLoop } from './closed-loop.js';
import { Histogram } from './histogram.js';

export interface LoadFigures {
  readonly callsPerSec: number;
  readonly p50us: number;
  readonly p99us: number;
  /** CPU time of server and client per call, in the first phase. */
  readonly serverCpuUs: number;
  readonly clientCpuUs: number;
}

const warmUp = { ms: 4_000, calls: 0 };

export async function produceLoad(
  inFlight: number,
  seconds: number,
  serverPid: number | readonly number[],
  call: () => Promise<unknown>,
): Promise<LoadFigures> {
  const loop = await closedLoop(inFlight, seconds, call, { warmUp, serverPid });
  const { callsPerSec, cpuUsPerCall: clientCpuUs, serverCpuUsPerCall: serverCpuUs } = loop;
  const { p50us, p99us } = loop;
  if (inFlight === 1) return { callsPerSec, p50us, p99us, serverCpuUs, clientCpuUs };
  const timed = await byTimetable(callsPerSec / 2, seconds, call);
  return { callsPerSec, p50us: timed.percentile(50), p99us: timed.percentile(99), serverCpuUs, clientCpuUs };
}

/** Each millisecond, sends the calls that are due at this rate. */
async function byTimetable(perSec: number, seconds: number, call: () => Promise<unknown>): Promise<Histogram> {
  const latencies = new Histogram();
  const running: Promise<void>[] = [];
  const from = performance.now();
  const one = async (dueMs: number): Promise<void> => {
    await call();
    latencies.record((performance.now() - dueMs) * 1_000);
  };
  for (let tick = 0, sent = 0; tick < seconds * 1_000;) {
    const now = performance.now() - from;
    for (; tick <= now && tick < seconds * 1_000; tick++) {
      for (; sent < (tick * perSec) / 1_000; sent++) running.push(one(from + tick));
    }
    await sleep(1);
  }
  await Promise.all(running);
  return latencies;
}
