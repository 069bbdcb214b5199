/** watch-thread.ts and all that it imports, as one script. scripts/build-steps/watchdog.cjs generates this module. */
export declare const threadCode: string;
