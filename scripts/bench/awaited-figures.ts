import { randomBytes } from 'node:crypto';
import { closedLoop } from './closed-loop.js';
import { childrenCpuUs } from './cpu-time.js';

export interface AwaitedFigures {
  readonly runsPerSec: number;
  /** From the submission to the result. */
  readonly p50ms: number;
  readonly p99ms: number;
  /** CPU time of all processes. */
  readonly cpuUsPerRun: number;
  readonly serverCpuUsPerRun: number;
  /** Of the busiest server's process, if there are several. */
  readonly busiestCpuUsPerRun?: number;
  /** Client and worker share one process. */
  readonly clientCpuUsPerRun: number;
}

/** The arguments of a run: about 1 KB of JSON, and perhaps an attachment. */
export interface Order {
  readonly n: number;
  readonly customer: string;
  readonly items: readonly { readonly sku: string; readonly title: string; readonly cents: number }[];
  readonly attachment?: string;
}

/** The result of a run: about 200 B of JSON. */
export interface Receipt {
  readonly n: number;
  readonly cents: number;
  readonly text: string;
}

export interface AwaitedLoad {
  readonly inFlight: number;
  readonly seconds: number;
  /** The size of the arguments in KB. */
  readonly kb: number;
  /** Default: all descendants of this process. */
  readonly serverPids?: readonly number[];
}

const customers = 1_000;
const items = Array.from({ length: 12 }, (_, i) => ({
  sku: `SKU-${4_711 + 37 * i}`,
  title: `Stainless steel water bottle, model ${i}`,
  cents: 1_999 + i,
}));
const totalOf = (order: Pick<Order, 'items'>): number => order.items.reduce((sum, item) => sum + item.cents, 0);
const total = totalOf({ items });
const text = 'Thank you for your order. '.repeat(6).trim();

/** What the processor does. */
export const receiptOf = (order: Order): Receipt => ({ n: order.n, cents: totalOf(order), text });

/** Text that brings an order to `kb` kilobytes, and that no compression shrinks much. */
export const attachmentOf = (kb: number): string => randomBytes((kb - 1) * 750).toString('base64');

/** `execute(order)` submits a run, and resolves with its result. Rejects unless that is the receipt of order `n`. */
export async function placeOrder(
  n: number,
  execute: (order: Order) => Promise<unknown>,
  attachment = '',
): Promise<void> {
  const order = { n, customer: `customer-${n % customers}`, items };
  const receipt = (await execute(attachment === '' ? order : { ...order, attachment })) as Receipt | undefined;
  if (receipt?.n !== n || receipt.cents !== total || receipt.text !== text) {
    throw new Error(`order ${n} has the result ${JSON.stringify(receipt)}`);
  }
}

/** Measures a system. For `execute`, see `placeOrder`. */
export async function measureAwaited(
  { inFlight, seconds, kb, serverPids }: AwaitedLoad,
  execute: (order: Order) => Promise<unknown>,
): Promise<AwaitedFigures> {
  let next = 0;
  const attachment = attachmentOf(kb);
  const call = (): Promise<void> => placeOrder(next++, execute, attachment);
  const warmUp = { ms: seconds * 1_000, calls: 0 };
  const servers = serverPids === undefined ? { serversUs: childrenCpuUs } : { serverPid: serverPids };
  const loop = await closedLoop(inFlight, seconds, call, { warmUp, ...servers });
  return {
    runsPerSec: loop.callsPerSec,
    p50ms: loop.p50us / 1_000,
    p99ms: loop.p99us / 1_000,
    cpuUsPerRun: loop.cpuUsPerCall + loop.serverCpuUsPerCall,
    serverCpuUsPerRun: loop.serverCpuUsPerCall,
    ...((serverPids?.length ?? 0) > 1 && { busiestCpuUsPerRun: loop.busiestCpuUsPerCall }),
    clientCpuUsPerRun: loop.cpuUsPerCall,
  };
}
