// 'npm run check' generates this file from the server's OpenAPI document.
import type { components, paths } from "../../obj/api";

/** The types of the JSON API by name, such as `Api["PoolRow"]`. */
export type Api = components["schemas"];

/** The path of an endpoint of the API. */
export type ApiPath = keyof paths;

type JsonResponse<Body> = { responses: { 200: { content: { "application/json": Body } } } };

/** The type of the body that a GET request for a path returns. */
export type ResponseOf<Path extends ApiPath> = paths[Path]["get"] extends JsonResponse<infer Body> ? Body : never;
