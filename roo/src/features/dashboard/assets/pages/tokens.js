// API tokens: the list, and creating and revoking one.

import { button, empty, loaded, notice, pageHeader, prose, status, tag, time } from "../components/basics.js";
import { icon } from "../components/icons.js";
import { closeDialog, openDialog, openForm, showToast } from "../components/overlays.js";
import { paged, table } from "../components/table.js";
import { checkbox, items, suggestions, textField } from "../forms/inputs.js";
import { call, ROUTE_PREFIX, url } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { counted } from "../lib/format.js";
import { use } from "../lib/resources.js";
import { auth, isAdmin } from "../lib/session.js";

const PREFIXES = [ROUTE_PREFIX, "com.roo.policy:", "com.roo.site:", "com.roo.service:"];

/** @param {{name: string, token: string}} created */
function showOnce({ name, token }) {
  let label = "Copy";
  const select = (/** @type {{target: HTMLInputElement}} */ event) => event.target.select();
  const copy = async () => {
    await navigator.clipboard.writeText(token);
    label = "Copied";
  };
  openDialog(`The token ${name}`, () =>
    h(
      "div.fields",
      notice("warning", "Copy the token now. It is not shown again."),
      h("input.mono", { value: token, readonly: true, "aria-label": "New token", onfocus: select }),
      // The clipboard needs HTTPS or localhost.
      h("footer.actions", isSecureContext && button(label, copy), button("Done", closeDialog, { class: "primary" })),
    ),
  );
}

function openTokenForm() {
  const state = { name: "", hosts: "", sites: "", read: "", write: "", ttl: "90d", admin: false };
  /** @param {"read" | "write"} name @param {string} label @param {string} help */
  const scope = (name, label, help) => [
    textField(state, name, label, help, { rows: 2 }),
    suggestions(
      PREFIXES.filter((prefix) => !items(state[name]).includes(prefix)),
      (prefix) => Object.assign(state, { [name]: `${state[name]}\n${prefix}`.trim() }),
    ),
    ...items(state[name])
      .filter((prefix) => !prefix.startsWith("com.roo") && /^[\w*-]+(\.[\w-]+)+$/.test(prefix))
      .map((host) => notice("warning", prose(`For the routes of \`${host}\`, enter it under Hosts.`))),
  ];
  openForm({
    title: "Create a token",
    action: "Create",
    fields: () => [
      textField(state, "name", "Name", "It appears in the audit log and the history.", {
        required: true,
        placeholder: "deploy",
      }),
      checkbox("Administrator: everything except the export of private keys", state.admin, (admin) =>
        Object.assign(state, { admin }),
      ),
      !state.admin &&
        textField(state, "hosts", "Hosts", "It may read and change their routes. One per line.", {
          rows: 2,
          placeholder: "shop.example\n*.preview.example",
        }),
      !state.admin &&
        textField(state, "sites", "Sites", "It may publish, roll back and remove them. One per line.", { rows: 2 }),
      !state.admin && scope("read", "May read", "Other keys of the store, by their prefixes. One per line."),
      !state.admin && scope("write", "May write", "Key prefixes, one per line. Writing does not include reading."),
      textField(state, "ttl", "Expires after", "Such as `12h` or `90d`.", { placeholder: "Never" }),
    ],
    submit: async () => {
      const { name, admin, ttl } = state;
      const scopes = {
        hosts: items(state.hosts),
        sites: items(state.sites),
        read: items(state.read),
        write: items(state.write),
      };
      const body = { name: name.trim(), admin, ttl: ttl.trim() || null, ...(admin ? {} : scopes) };
      showOnce((await call("POST", "/roo/v1/tokens", { body })).data);
    },
  });
}

/** @param {Api.Token} token */
function revokeButton({ name }) {
  const own = name === auth.session?.name && " You are logged in with it.";
  const confirm = () =>
    openForm({
      title: `Revoke the token ${name}`,
      action: "Revoke",
      isDestructive: true,
      fields: () => h("p", "All nodes refuse it, and its sessions end.", own),
      submit: async () => {
        await call("DELETE", url`/roo/v1/tokens/${name}`);
        showToast("ok", `Revoked the token ${name}`);
      },
    });
  return button("Revoke", confirm, { "aria-label": `Revoke ${name}` });
}

/** @param {Api.Token} token */
function rights(token) {
  const { admin, hosts, sites } = token;
  const ofSites = sites.map((site) => `com.roo.site:${site}:`);
  const read = token.read.filter((prefix) => !ofSites.includes(prefix));
  const write = token.write.filter((prefix) => !ofSites.includes(prefix));
  const scopes = Object.entries({ host: hosts, site: sites, read, write }).flatMap(([verb, all]) =>
    all.map((it) => tag(`${verb} ${it || "all"}`)),
  );
  const accent = { class: "accent" };
  return h("div.tags", admin ? tag("administrator", accent) : scopes, token.export && tag("exports keys", accent));
}

/** @param {Api.Token[]} rows */
function tokenTable(rows) {
  return table(rows, (row) => row.name, [
    ["Name", ({ name }) => h("strong", name), "limited"],
    ["Rights", rights, "wrap"],
    [
      "Expires",
      ({ state, expires }) => (state === "expired" ? status("info", "Expired") : expires ? time(expires) : "Never"),
      "wide",
    ],
    ["", revokeButton, "number"],
  ]);
}

export function tokensPage() {
  if (!isAdmin()) {
    return [
      pageHeader("Tokens", null),
      h("div.card", empty("Tokens are for administrators", "Log in with an admin token.")),
    ];
  }
  /** @type {import("../lib/resources.js").Resource<Api.Token[]>} */
  const tokens = use("/roo/v1/tokens");
  const nothing = empty("No tokens yet", "Give each person and program a token with only the rights that it needs.");
  return [
    pageHeader(
      "Tokens",
      tokens.data && counted(tokens.data.length, "token"),
      button([icon("plus"), "Create token"], openTokenForm, { class: "primary" }),
    ),
    h(
      "div.card",
      loaded(tokens, (rows) => (rows.length ? paged(rows, tokenTable) : nothing)),
    ),
  ];
}
