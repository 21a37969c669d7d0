// The dashboard's entry point: the navigation around the current page, or the login form.

import { button, empty, errorText, notice } from "./components/basics.js";
import { badgeText, pageOf, useAttention } from "./components/findings.js";
import { icon } from "./components/icons.js";
import { overlays } from "./components/overlays.js";
import { listenForShortcuts, showShortcuts } from "./components/shortcuts.js";
import { h, mount } from "./lib/dom.js";
import { clock } from "./lib/format.js";
import { connection, tracked } from "./lib/resources.js";
import { current, href } from "./lib/router.js";
import { auth, logOut, useSession } from "./lib/session.js";
import { restoreTheme, toggleTheme } from "./lib/theme.js";
import { bansPage } from "./pages/bans.js";
import { certificatePage, certificatesPage } from "./pages/certificates.js";
import { domainsPage } from "./pages/domains.js";
import { explainPage } from "./pages/explain.js";
import { hostsPage } from "./pages/hosts.js";
import { keysPage } from "./pages/keys.js";
import { loginPage } from "./pages/login.js";
import { nodesPage } from "./pages/nodes.js";
import { overviewPage } from "./pages/overview.js";
import { policiesPage, policyPage } from "./pages/policies.js";
import { profilePage } from "./pages/profile.js";
import { routePage } from "./pages/route.js";
import { routesPage } from "./pages/routes.js";
import { servicePage, servicesPage } from "./pages/services.js";
import { settingsPage } from "./pages/settings.js";
import { sitesPage } from "./pages/sites.js";
import { tokensPage } from "./pages/tokens.js";
import { trafficPage } from "./pages/traffic.js";

/** @import { Child } from "./lib/dom.js" */
/** @import { IconName } from "./components/icons.js" */

/**
 * @typedef {object} Section
 * @property {IconName} path
 * @property {string} title
 * @property {string} key the shortcut after `g`
 * @property {() => Child[]} page
 * @property {(name: string) => Child[]} [item] the page of one item
 * @property {string} [style] `pinned` stays outside a phone's menu, and `nested` is under "Advanced"
 * @property {boolean} [isForAdmins]
 */

/** @type {Section[]} */
const SECTIONS = [
  { path: "overview", title: "Overview", key: "o", page: overviewPage, style: "pinned" },
  { path: "traffic", title: "Traffic", key: "t", page: trafficPage },
  { path: "explain", title: "Explain", key: "e", page: explainPage },
  { path: "routes", title: "Routes", key: "r", page: routesPage, item: routePage, style: "pinned starts-group" },
  { path: "policies", title: "Policies", key: "l", page: policiesPage, item: policyPage },
  { path: "sites", title: "Sites", key: "i", page: sitesPage },
  { path: "domains", title: "Domains", key: "d", page: domainsPage },
  { path: "certificates", title: "Certificates", key: "c", page: certificatesPage, item: certificatePage },
  { path: "bans", title: "Bans", key: "b", page: bansPage, style: "starts-group", isForAdmins: true },
  { path: "tokens", title: "Tokens", key: "a", page: tokensPage, isForAdmins: true },
  { path: "services", title: "Services", key: "s", page: servicesPage, item: servicePage, style: "starts-group" },
  { path: "nodes", title: "Nodes", key: "n", page: nodesPage },
  { path: "settings", title: "Settings", key: "m", page: settingsPage, isForAdmins: true },
  { path: "hosts", title: "Hosts", key: "h", page: hostsPage, style: "nested" },
  { path: "keys", title: "Keys", key: "k", page: keysPage, style: "nested" },
  { path: "profile", title: "Profile", key: "p", page: profilePage, style: "nested" },
];

/** Whether a phone shows the whole navigation. */
const menu = { isOpen: false };

function app() {
  const error = useSession();
  if (auth.wantsLogin) {
    document.title = "Log in · Roo";
    return loginPage();
  }
  if (!auth.session) {
    const logo = h("img", { src: "/roo/ui/logo.svg", alt: "Roo", width: 40, height: 40 });
    return h("div.centered", logo, error && notice("warning", errorText(error)));
  }
  const { section: path, item } = current();
  const section = SECTIONS.find((section) => section.path === (path || "overview"));
  document.title = [item, section?.title, "Roo"].filter(Boolean).join(" · ");
  const page = item && section?.item ? section.item(item) : section?.page();
  const age = `This data is from ${clock(connection.lastResponse, true)}. Retrying; another node may respond.`;
  // A new page starts at the top and takes the focus, as after a page load.
  const oncreate = (/** @type {HTMLElement} */ main) => {
    scrollTo(0, 0);
    if (!document.querySelector("dialog")) main.focus({ preventScroll: true });
    document.querySelector("nav [aria-current]")?.scrollIntoView({ block: "nearest", inline: "center" });
  };
  return h(
    "div.shell",
    sidebar(auth.session, section?.path),
    h(
      "main.stack",
      { key: `${path}/${item}`, tabindex: -1, oncreate },
      connection.isLost && notice("error", [h("strong", "This node does not respond. "), age]),
      ...(page ?? [empty("There is no such page", "Choose one in the navigation.")]),
    ),
    overlays(),
  );
}

/** @param {Api.Session} session @param {string | undefined} active */
function sidebar(session, active) {
  const { findings = [], omitted = 0 } = useAttention().data ?? {};
  const link = (/** @type {Section} */ { path, title, style }) => {
    const own = findings.filter((finding) => pageOf(finding)?.section === path);
    const badge =
      own.length > 0 && h("span.badge", { class: own[0].severity, title: "Needs attention" }, badgeText(own, omitted));
    const props = { key: path, href: href(path), class: style, "aria-current": path === active && "page" };
    return h("a", { ...props, onclick: () => Object.assign(menu, { isOpen: false }) }, icon(path), title, badge);
  };
  const allowed = SECTIONS.filter(({ isForAdmins }) => session.admin || !isForAdmins);
  const advanced = allowed.filter(({ style }) => style === "nested");
  const toggleMenu = () => Object.assign(menu, { isOpen: !menu.isOpen });
  const navigation = h(
    "nav",
    { "aria-label": "Pages", class: menu.isOpen && "expanded" },
    allowed.filter((section) => !advanced.includes(section)).map(link),
    h("a", { key: "advanced", href: href(advanced[0].path) }, icon("chevron"), "Advanced"),
    advanced.some(({ path }) => path === active) && advanced.map(link),
    button([icon("menu"), "Menu"], toggleMenu, {
      key: "menu",
      class: "quiet menu",
      "aria-expanded": String(menu.isOpen),
    }),
  );
  /** @param {IconName} name @param {string} label @param {() => unknown} onclick */
  const tool = (name, label, onclick) =>
    button(icon(name), onclick, { class: `quiet ${name}`, title: label, "aria-label": label });
  const offerLogin = () => Object.assign(auth, { wantsLogin: true });
  return h(
    "aside.sidebar",
    h(
      "div.brand",
      h("img", { src: "/roo/ui/logo.svg", alt: "", width: 26, height: 26 }),
      h("strong", "Roo"),
      h("span.status", { class: connection.isLost ? "error" : "ok" }, connection.isLost ? "Offline" : "Live"),
    ),
    navigation,
    h(
      "footer",
      session.login || session.admin
        ? h("span.user", { title: session.name }, session.login ? session.name : "Login is off")
        : h("span.user", button("Log in", offerLogin)),
      tool("keyboard", "Keyboard shortcuts", () => showShortcuts(SECTIONS)),
      tool("theme", "Switch between light and dark", toggleTheme),
      session.login && tool("logout", "Log out", logOut),
    ),
  );
}

restoreTheme();
listenForShortcuts(SECTIONS);
mount(/** @type {Element} */ (document.getElementById("app")), () => tracked(app));
