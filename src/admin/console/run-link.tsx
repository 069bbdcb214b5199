import type { VNode } from 'preact';
import { linkTo } from './router.js';

export function RunLink({ id }: { id: string }): VNode {
  return (
    <a class="id" href={linkTo(['runs', id])}>
      {id}
    </a>
  );
}
