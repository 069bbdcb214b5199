/** A W3C traceparent. The groups are the trace id, the span id and the flags. */
export const traceparentFormat: RegExp = /^[0-9a-f]{2}-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?$/;

/** The length without the fields that later versions may append. */
export const traceparentLength = 55;

export const isTraceparent = (text: string): boolean => traceparentFormat.test(text);
