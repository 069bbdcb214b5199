import { attached } from '../../model/values/detached.js';
import type { taskd } from '../../net/wire/generated/messages.js';

/** Makes the dispatch's payloads whole, except for arguments that are in an artifact. */
export function restorePayloads(dispatch: taskd.Dispatch): void {
  if (dispatch.argumentsArtifact === '') dispatch.arguments = attached(dispatch.arguments, dispatch.trailer);
  if (dispatch.links == null) return;
  for (const input of dispatch.links.inputs as taskd.Input[]) input.result = attached(input.result, input.trailer);
}
