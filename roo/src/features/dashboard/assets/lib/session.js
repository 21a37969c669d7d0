// Who is logged in, and what they may do. The API enforces the rights; this only decides which controls to offer.

import { call, keepSessionSecret, ROUTE_PREFIX } from "./api.js";
import { refresh, use } from "./resources.js";

const PATH = "/roo/v1/session";

export const auth = {
  /** @type {Api.Session | undefined} */
  session: undefined,
  /** Show the login form even if the node lets anybody read. */
  wantsLogin: false,
  /** The session ended without a logout. */
  hasExpired: false,
  /** The login is at an OpenID Connect provider, and not by token. */
  usesSso: false,
};

/** Follows the session, and returns the error that keeps the dashboard from knowing it. */
export function useSession() {
  const { data, error } = use(PATH, { every: 3 });
  const isRefused = error?.status === 401 || error?.status === 403;
  if (data || isRefused) {
    if (auth.session?.login && !data?.login) auth.hasExpired = true;
    auth.session = data;
    // Only the proxy's errors have this prefix.
    auth.usesSso = data?.sso ?? error?.code.startsWith("auth-") ?? false;
    auth.wantsLogin ||= isRefused || auth.hasExpired;
  }
  return isRefused ? undefined : error;
}

/** @param {string} token */
export async function logIn(token) {
  keepSessionSecret((await call("POST", PATH, { body: { token } })).headers);
  await refresh();
  dismissLogin();
}

export function dismissLogin() {
  auth.wantsLogin = false;
  auth.hasExpired = false;
}

export async function logOut() {
  if (auth.usesSso) return location.assign("/.roo/oidc/logout");
  // The cookie is gone even if the call fails for lack of a quorum. A reload drops all data from memory.
  await call("DELETE", PATH).catch(() => {});
  location.reload();
}

export function isAdmin() {
  return auth.session?.admin ?? false;
}

/** @param {string} key */
export function mayWrite(key) {
  return auth.session?.write.some((prefix) => key.startsWith(prefix)) ?? false;
}

/** Whether any key with this prefix may be written. @param {string} prefix */
export function mayWriteSome(prefix) {
  return mayWrite(prefix) || (auth.session?.write.some((own) => own.startsWith(prefix)) ?? false);
}

/** @param {string} rule */
export function mayWriteRoute(rule) {
  const [host = ""] = rule.split(":");
  const wildcard = host.replace(/^[^.]+\./, "*.");
  return (
    mayWrite(ROUTE_PREFIX + rule) || (auth.session?.hosts.some((own) => own === host || own === wildcard) ?? false)
  );
}

export function mayAddRoutes() {
  return mayWriteSome(ROUTE_PREFIX) || Boolean(auth.session?.hosts.length);
}

/** Whether all keys with this prefix may be read. @param {string} prefix */
export function mayReadAll(prefix) {
  return auth.session?.read.some((own) => prefix.startsWith(own)) ?? false;
}

export function mayReadAllRoutes() {
  return mayReadAll(ROUTE_PREFIX);
}
