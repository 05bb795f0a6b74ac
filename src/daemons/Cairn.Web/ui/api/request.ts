import { browserKey, expireSession } from "./session";
import type { Api } from "./types";

const NO_ANSWER = "the console is not answering";
const HTTP_BAD_REQUEST = 400;
const HTTP_UNAUTHORIZED = 401;

/** A request that the server has refused, or has not answered. */
export class RequestError extends Error {
  constructor(
    /** The HTTP status, or 0 if the console did not answer. */
    readonly status: number,
    message: string,
  ) {
    super(message);
  }
}

/** Sends a request to the API. It throws a `RequestError` unless the response is successful. */
export async function request(path: string, init: RequestInit): Promise<Response> {
  const headers = new Headers(init.headers);
  headers.set("Cairn-Console", browserKey);

  let response: Response;
  try {
    response = await fetch(path, { cache: "no-store", ...init, headers });
  } catch {
    throw new RequestError(0, NO_ANSWER);
  }

  if (response.status < HTTP_BAD_REQUEST) {
    return response;
  }

  const error = await readError(response);
  if (response.status === HTTP_UNAUTHORIZED) {
    expireSession();
  }
  throw error;
}

/** An error response that is not JSON comes from a proxy in front of the console, so it counts as no answer. */
async function readError(response: Response): Promise<RequestError> {
  try {
    const body: Api["ApiError"] = await response.json();
    return new RequestError(response.status, body.message);
  } catch {
    return new RequestError(0, NO_ANSWER);
  }
}

/** Sends a JSON body to the API, and returns the JSON body of the response. */
export async function send<Result>(method: string, path: string, body?: unknown): Promise<Result> {
  const headers = { "Content-Type": "application/json" };
  const response = await request(path, { method, headers, body: JSON.stringify(body) });
  return response.json();
}
