// Calls to the API. The session's cookie and secret authenticate them; the token is never stored.

export const ROUTE_PREFIX = "com.roo.host:";

const TIMEOUT_MS = 20_000;
const SECRET_HEADER = "X-Roo-CSRF";
const SECRET_KEY = "roo-session-secret";

/** The secret of a login in this tab, for a browser that blocks `localStorage`. */
let ownSecret = "1";

function sessionSecret() {
  try {
    return localStorage.getItem(SECRET_KEY) ?? ownSecret;
  } catch {
    return ownSecret;
  }
}

/** Keeps the secret in a login's response. Unlike the cookie, it is hidden from other ports. @param {Headers} headers */
export function keepSessionSecret(headers) {
  ownSecret = headers.get(SECRET_HEADER) ?? "1";
  try {
    localStorage.setItem(SECRET_KEY, ownSecret);
  } catch {
    // The session then ends with this page.
  }
}

/** The API's error, or `unreachable` if there was no response from it. */
export class ApiError extends Error {
  /** @param {number} status @param {string} code @param {string} message @param {string | null} [hint] @param {string} [field] */
  constructor(status, code, message, hint, field) {
    super(message);
    this.status = status;
    this.code = code;
    this.hint = hint;
    this.field = field;
  }

  /** Narrows what a `catch` got. Any other error is a bug, and is thrown again. @param {unknown} error */
  static from(error) {
    if (error instanceof ApiError) return error;
    throw error;
  }
}

/** A template tag that percent-encodes its values. @param {TemplateStringsArray} parts @param {unknown[]} values */
export function url(parts, ...values) {
  return String.raw(parts, ...values.map((value) => encodeURIComponent(String(value))));
}

/**
 * @param {string} method
 * @param {string} path
 * @param {{body?: unknown, signal?: AbortSignal, timeout?: number, asBlob?: boolean}} [options] `body` is sent as JSON
 * @returns {Promise<{data: any, headers: Headers}>} `data` is parsed if it is JSON
 * @throws {ApiError}
 */
export async function call(method, path, { body, signal, timeout = TIMEOUT_MS, asBlob } = {}) {
  try {
    const response = await fetch(path, {
      method,
      body: body === undefined ? null : JSON.stringify(body),
      headers: { Accept: "application/json", "Content-Type": "application/json", [SECRET_HEADER]: sessionSecret() },
      cache: "no-store",
      signal: AbortSignal.any([AbortSignal.timeout(timeout), ...(signal ? [signal] : [])]),
    });
    const { status, headers } = response;
    if (asBlob && response.ok) return { data: await response.blob(), headers };
    const data = await (headers.get("Content-Type")?.includes("json") ? response.json() : response.text());
    if (response.ok) return { data, headers };
    // A gateway error without a code is from a load balancer in front of the node.
    const code = data.code ?? (status >= 502 ? "unreachable" : "unknown");
    throw new ApiError(
      status,
      code,
      data.error ?? data.message ?? `the response has status ${status}`,
      data.hint,
      data.field,
    );
  } catch (error) {
    throw error instanceof ApiError ? error : new ApiError(0, "unreachable", "Roo does not respond");
  }
}
