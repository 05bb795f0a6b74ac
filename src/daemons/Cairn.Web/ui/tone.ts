import type { Api } from "./api/types";

/** The color in which a state is shown. Each tone is a class in style.css. */
export type Tone = "ok" | "warn" | "bad" | "info" | "off";

/** A state as it is shown, in words and in color. */
export interface Status {
  text: string;
  tone: Tone;
}

/** The tone for each severity with which the server rates the cluster, a PG, a volume or a backup. */
export const SEVERITY_TONES: Record<Api["Overview"]["severity"], Tone> = {
  ok: "ok",
  info: "info",
  warning: "warn",
  error: "bad",
};

/** The tone for each severity of a health check. */
export const HEALTH_TONES: Record<Api["FailedHealthCheck"]["severity"], Tone> = {
  HEALTH_OK: "ok",
  HEALTH_WARN: "warn",
  HEALTH_ERR: "bad",
};

const FULL_FRACTION = 0.95;
const NEARLY_FULL_FRACTION = 0.85;

/** Returns the tone for the used fraction of a disk, a pool or the cluster. */
export function getUsageTone(usedFraction: number): Tone {
  if (usedFraction >= FULL_FRACTION) {
    return "bad";
  }
  if (usedFraction >= NEARLY_FULL_FRACTION) {
    return "warn";
  }
  return "ok";
}
