// Mistakes of applications that their requests show. The section is hidden while there are none, but a warning is not.

import { api, useLive } from "./api.js";
import { Warnings } from "./parts.js";
import { html } from "./vendor/preact-htm.js";

export function Observations() {
  const { value: page } = useLive(api("observations"));
  const gaps = html`<${Warnings} title="Observations are incomplete" texts=${page?.incomplete} />`;
  if (!page?.observations.length) return gaps;
  return html`<section class="notice observations" aria-label="Observations">
    <h2>Observations</h2>
    <ul>${page.observations.map(({ text }) => html`<li>${text}</li>`)}</ul>
    ${gaps}
  </section>`;
}
