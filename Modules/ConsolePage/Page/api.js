// The broker's API, which /api/v1/openapi.json describes.

/** What the broker has said of this visitor last. */
export const session = { logins: [], token: sessionStorage.getItem("token") };

export class ApiError extends Error {
  /** The status is 0 if the broker does not answer. */
  constructor(status, text) {
    super(text);
    this.status = status;
  }
}

/** Parameters for an address, without those that are not there. */
export const query = (parameters) => new URLSearchParams(
  Object.entries(parameters).filter(([, value]) => value != null)).toString();

export async function request(method, path, parameters = {}, body = undefined) {
  let response;
  try {
    response = await fetch(`/api/v1/${path}?${query(parameters)}`, {
      method,
      body: JSON.stringify(body),
      headers: session.token ? { authorization: `Bearer ${session.token}` } : {},
      signal: AbortSignal.timeout(20_000),
    });
  } catch {
    throw new ApiError(0, `Broker ${session.broker ?? ""} does not answer`);
  }
  if (response.ok) return response;
  if (response.status === 401 && path !== "session") dispatchEvent(new Event("loggedout"));
  const answer = await response.json().catch(() => ({ error: response.statusText }));
  throw new ApiError(response.status, answer.error);
}

const recent = new Map();

/** An answer; one that is younger than `age` milliseconds is not asked for again. */
export async function get(path, parameters = {}, age = 0) {
  const key = `${path}?${query(parameters)}`;
  for (const [other, { end }] of recent) if (end < Date.now()) recent.delete(other);
  if (recent.has(key)) return recent.get(key).value;
  const value = await (await request("GET", path, parameters)).json();
  if (age) recent.set(key, { value, end: Date.now() + age });
  return value;
}

/** The same, for what a page can do without. */
export const optional = (...asked) => get(...asked).catch(() => null);

/** Asks who the visitor is (GET), or logs in (POST). */
export async function askSession(method = "GET", credentials = undefined) {
  // The page's token is another one after a restart of the broker.
  if (method === "POST") await askSession();
  const answer = await (await request(method, "session", {}, credentials)).json();
  Object.assign(session, { user: null }, answer);
  if (session.is_logged_in) sessionStorage.setItem("token", session.token);
  else sessionStorage.removeItem("token");
  if (method !== "GET") recent.clear();
}

/** Forgets the login at once: who walks away must not depend on an answer of the broker. */
export function logOut() {
  request("DELETE", "session").catch(() => null);
  Object.assign(session, { is_logged_in: false, user: null, token: null });
  sessionStorage.removeItem("token");
  recent.clear();
}
