// "Explain this URL" for any URL, including those without a route.

import { pageHeader } from "../components/basics.js";
import { explainer } from "../components/explanation.js";
import { h } from "../lib/dom.js";

export function explainPage() {
  return [pageHeader("Explain a URL", "What this node would do with a request, and why"), h("div.card", explainer())];
}
