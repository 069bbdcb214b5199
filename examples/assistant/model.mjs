// A mock, so the example needs no API key. For a real model, export one of a provider, such as @ai-sdk/anthropic.
import { randomUUID } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';
import { MockLanguageModelV3 } from 'ai/test';

/** It pays for "pay Ada 10", asks the sub-agent for "research tea", and otherwise repeats the last message. */
async function* answer({ prompt, abortSignal: signal }) {
  const { role, content } = prompt.at(-1);
  const text = content.map((part) => part.text ?? part.output.value).join(' ');
  const calls = [...text.matchAll(/pay (\S+) (\d+)|research (.+)/g)].map(([, to, amount, topic]) => ({
    type: 'tool-call',
    toolCallId: randomUUID(),
    toolName: topic ? 'research' : 'pay',
    input: JSON.stringify(topic ? { topic } : { to, amount: Number(amount) }),
  }));
  const usesTools = role === 'user' && calls.length > 0;
  yield { type: 'text-start', id: 'text' };
  for (const word of (usesTools ? 'One moment.' : text).split(/(?= )/)) {
    yield { type: 'text-delta', id: 'text', delta: await setTimeout(200, word, { signal }) };
  }
  yield { type: 'text-end', id: 'text' };
  if (usesTools) yield* calls;
  const finishReason = { unified: usesTools ? 'tool-calls' : 'stop' };
  yield { type: 'finish', finishReason, usage: { inputTokens: {}, outputTokens: {} } };
}

export const model = new MockLanguageModelV3({
  doStream: async (request) => ({ stream: ReadableStream.from(answer(request)) }),
});
