import { streamText, tool } from 'ai';
import { Worker } from 'taskd/worker';
import { z } from 'zod';
import { model } from './model.mjs';
import { chat, research } from './tasks.mjs';

// The tools have no `execute`. The flow runs them, so that each call is stored and can wait for days.
const tools = {
  pay: tool({ description: 'Pays a person', inputSchema: z.object({ to: z.string(), amount: z.number() }) }),
  research: tool({ description: 'Asks a researcher', inputSchema: z.object({ topic: z.string() }) }),
};

/** Calls the model once, and emits its tokens for the paragraph `id` of the page. */
async function generate(id, request, { emit, signal }) {
  const result = streamText({ model, ...request, abortSignal: signal });
  for await (const part of result.fullStream) {
    if (part.type === 'text-delta') await emit({ type: 'token', id, text: part.text });
    if (part.type === 'error') throw part.error;
  }
  signal.throwIfAborted();
  return { text: await result.text, calls: await result.toolCalls, messages: (await result.response).messages };
}

async function converse({ id, messages = [] }, { stableId: turn, waitFor, step, call, emit, restart }) {
  const { value: text } = await waitFor('say');
  messages.push({ role: 'user', content: text });
  await emit({ type: 'question', id: turn, text });

  // Each restart gives a new `stableId`, so a late stop can't hit the next turn.
  const stop = waitFor('stop', { about: turn });
  let isStopped = false;
  /** The outcome of a step, call or wait. Undefined if the user stops it first. */
  async function unlessStopped(part) {
    await Promise.race([part, stop]);
    if (!(await part.cancel())) return part;
    isStopped = true;
  }

  async function useTool({ toolCallId: id, toolName, input, invalid }) {
    if (invalid) return 'The call is invalid.';
    if (toolName === 'research') return unlessStopped(call(id, research, { id, topic: input.topic }));
    await emit({ type: 'approval', id, text: `Pay ${input.amount} to ${input.to}?` });
    const approval = await unlessStopped(waitFor('approval', { about: id, timeoutMs: 86_400_000 }));
    await emit({ type: 'decided', id });
    if (!approval?.value) return `${input.to} was not paid.`;
    await step(id, ({ idempotencyKey }) => console.log(`paid ${input.amount} to ${input.to}, key ${idempotencyKey}`));
    return `${input.to} was paid.`;
  }

  for (let round = 1; round <= 10 && !isStopped; round++) {
    const answering = step(`answer ${round}`, (info) => generate(`${turn} ${round}`, { messages, tools }, info));
    const answer = await unlessStopped(answering);
    if (isStopped) break;
    messages.push(...answer.messages.filter(({ role }) => role === 'assistant'));
    if (answer.calls.length === 0) break;
    const results = await Promise.all(answer.calls.map(useTool));
    const content = answer.calls.map(({ toolCallId, toolName }, i) => {
      return { type: 'tool-result', toolCallId, toolName, output: { type: 'text', value: results[i] ?? 'Stopped.' } };
    });
    messages.push({ role: 'tool', content });
  }
  await stop.cancel();
  await emit({ type: 'done', id: turn, isStopped });
  return restart({ id, messages });
}

const investigate = async ({ id, topic }, context) =>
  (await generate(id, { prompt: `Notes on ${topic}` }, context)).text;

await new Worker({ tasks: [chat.withRun(converse), research.withRun(investigate)] }).run();
