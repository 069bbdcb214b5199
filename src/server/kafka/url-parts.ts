/** What the URL in `--log` consists of. */

import type { Address } from '../../runtime/net.js';
import type { PasswordLogin, TokenLogin } from './login.js';
import type { TokenIssuer } from './token-sources.js';

export interface KafkaUrl {
  readonly servers: readonly Address[];
  readonly prefix: string;
  readonly replicas: number;
  readonly hasTls: boolean;
  readonly login:
    | Omit<PasswordLogin, 'password'>
    | (Omit<TokenLogin, 'tokens'> & { readonly source: TokenIssuer | { readonly command: string } })
    | undefined;
  /** Paths, by the name of their option. */
  readonly files: Readonly<Partial<Record<(typeof fileOptions)[number], string>>>;
}

export const fileOptions = ['ca', 'cert', 'key', 'password-file'] as const;
export const passwordVariable = 'TASKD_KAFKA_PASSWORD';
export const passwordRemedy: string = `put the password into ${passwordVariable}, or name a file with password-file=`;
